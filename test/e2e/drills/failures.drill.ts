import { randomBytes } from 'node:crypto'
import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { shellQuote } from '../../../src/base/words.ts'
import { on } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { freePort } from '../../support/free-port.ts'
import { row, unorderedRow } from '../../support/outbox-rows.ts'
import { upTo } from '../../support/up-to.ts'
import { openDrill, UUID } from './drill.ts'
import { createProvider } from './provider.ts'

const DEAD_LETTERS = 'operate/runbook.md#newdeadletters-deadletters'
const REDRIVE = 'redrive --handler shop/send-confirmation --yes'
const PAY = { 'shop/send-confirmation': 'shop/pay' }

it('the CLI shows which events are retrying while a downstream service returns 503', async () => {
  const provider = createProvider()
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay', {})] } })
  const ids = []
  for (const n of upTo(33)) ids.push(await drill.write({ key: `order/${n}`, group: `customer-${Math.min(n, 31)}` }))
  await drill.run(5 * MINUTE)
  const next = await drill.read('operate/runbook.md#a-service-is-down')
  expect((await next('status', 1)).words).toMatch(
    /shop\/pay 31 0 0 0 .* answered 503 .* has 31 retrying events, the oldest for \d+ min/,
  )
  expect((await next('list')).words).toMatch(/order\/17 .* 31 events are retrying/)
  expect((await drill.type('show shop order/33')).words).toMatch(
    new RegExp(`key order/33 group customer-31 .* waits behind ${ids[30]}`),
  )
  provider.isDown = false
  await drill.run(10 * MINUTE)
  expect((await drill.type('status')).words).toContain('Nothing needs attention.')
})

it('`status` reports overdue events after delivery has stopped for three days', async () => {
  const drill = await openDrill({ shop: { handlers: [createProvider().handler('pay')] } })
  const [first, second] = [await drill.write({ group: 'g' }), await drill.write({ group: 'g' })]
  await drill.write({ deliverAt: new Date(drill.clock.now() + DAY) })
  const Item = unorderedRow('job', { source: 'jobs', shard: 'w#jobs#0', created: drill.clock.now() }) as never
  await drill.system.dynamo.send(new PutItemCommand({ TableName: drill.system.outboxTable, Item }))
  drill.skip(3 * DAY)
  expect((await drill.type('status', 1)).words).toMatch(
    /pending event is overdue by 2 d.*scheduled event is overdue.*workers of jobs is overdue/,
  )
  const next = await drill.read('operate/runbook.md#oldestpending')
  expect((await next('list')).words).toContain(second)
  expect((await drill.type(`show ${second}`)).words).toContain(`waits behind ${first}`)
})

it('after the entry for the dead-letter alarm, nothing is paused, and old and new events are handled', async () => {
  const provider = createProvider()
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay')] } })
  await drill.write({ key: 'dead' })
  await drill.run()
  await (await drill.read(DEAD_LETTERS, PAY))('pause')
  drill.skip(MINUTE)
  await drill.write({ key: 'paused' })
  provider.isDown = false
  await drill.run(5 * MINUTE)
  expect(provider.done).toEqual([])

  const next = await drill.read(DEAD_LETTERS, PAY)
  await next('dead-letters', 1)
  expect((await next('redrive')).words).toContain('answered 503')
  expect((await next('resume')).words).toContain('The pause of shop/pay has ended')
  expect((await next(REDRIVE)).words).not.toContain('answered 503')
  await drill.write({ key: 'new' })
  await drill.run(10 * MINUTE)
  expect(provider.done.sort()).toEqual(['pay dead', 'pay new', 'pay paused'])
  await drill.type('dead-letters')
  expect((await drill.json('status')).pauses).toEqual([])
})

it('`redrive` can select a dead letter that is behind ten others in a FIFO DLQ', async () => {
  const provider = createProvider()
  const drill = await openDrill({
    shop: {
      handlers: [
        provider.handler('pay'),
        provider.handler('mail', { maxAttempts: 1, onDeadLetter: 'continue' }, 'mail'),
      ],
    },
  })
  for (const n of upTo(11)) await drill.write({ key: `${n}`, group: 'g', ...(n < 11 && { type: 'mail' }) })
  await drill.run()
  const next = await drill.read(DEAD_LETTERS, PAY)
  expect((await next('dead-letters', 1)).words).toContain('11 dead letters with 2 kinds of failure')
  provider.isDown = false
  expect((await next(REDRIVE)).words).toMatch(/1 dead letter redriven.* 1 copy of resolved/)
  await drill.run()
  expect(provider.done).toEqual(['pay 11'])
  expect((await drill.type('dead-letters --handler shop/pay')).words).toContain('Nothing matches, but 10 other')
  await drill.type('discard --all --reason "old mails" --yes')
  expect(drill.deadLetters.depth()).toMatchObject({ visible: 0, invisible: 0 })
})

it('dead letters can still be redriven from the ledger 60 days after the DLQ was purged', async () => {
  const provider = createProvider()
  const large = randomBytes(786_432).toString('base64')
  const decode = (body: string) => ({
    id: '1',
    source: 's3',
    type: 'order.placed',
    key: body === large ? 'whole' : 'damaged',
    data: 1,
  })
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay')], decode } })
  await drill.write({ key: 'small' })
  drill.send(large)
  await drill.run()
  drill.deadLetters.purge()
  drill.skip(60 * DAY)
  const letters = (await drill.scan(drill.ledger.tableName)).filter(({ data, status }) => data ?? status)
  expect(letters.filter(({ expires }) => Number(expires?.N) * 1000 < drill.clock.now())).toEqual([])
  expect((await drill.type('status', 1)).words).toContain('2 dead letters')
  provider.isDown = false
  await (await drill.read(DEAD_LETTERS, PAY))(REDRIVE)
  drill.skip(10 * MINUTE)
  await drill.type('redrive --all --yes')
  await drill.run()
  expect(provider.done.sort()).toEqual(['pay small', 'pay whole'])
  await drill.type('dead-letters')
})

it('`show` prints the error details of handlers that throw a TypeError, a connection error or a plain object', async () => {
  const port = await freePort()
  const once = { maxAttempts: 1 }
  const handlers = [
    on('order.placed', 'ship', ({ data }) => (data as { address: { zip: string } }).address.zip, once),
    on('order.placed', 'mail', () => fetch(`http://127.0.0.1:${port}`), once),
    on('order.placed', 'pay', () => Promise.reject({ status: 402 }), once),
  ]
  const drill = await openDrill({ shop: { handlers } })
  await drill.write({})
  await drill.run()
  const [example] = UUID.exec((await (await drill.read(DEAD_LETTERS))('dead-letters', 1)).out) ?? []
  const { words } = await drill.type(`show ${example}`)
  expect(words).toMatch(/reading 'zip'\) at .*failures\.drill\.ts\S*:\d+/)
  expect(words).toMatch(/fetch failed .*caused by Error \[ECONNREFUSED\]/)
  expect(words).toMatch(/status\W+402/)
  expect(JSON.stringify(drill.logs)).toMatch(/failures\.drill\.ts\S*:\d+/)
  expect(JSON.stringify(drill.logs)).not.toContain('zip')
})

it('an event that came from another system can be looked up in the CLI by the id shown in the logs', async () => {
  const provider = createProvider()
  const decode = (body: string) =>
    body.startsWith('csv')
      ? { id: 'line 7', source: 'import', type: 'order.placed', key: 'csv', data: body }
      : undefined
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay')], decode } })
  const body = JSON.stringify({
    specversion: '1.0',
    id: '123456',
    source: '/old',
    type: 'order.placed',
    data: 'secret',
  })
  const Item = row(
    { pk: 'mine', sk: '1' },
    { body, region: drill.env['AWS_REGION'] ?? '', extra: { v: undefined } },
  ) as never
  await drill.system.dynamo.send(new PutItemCommand({ TableName: drill.system.outboxTable, Item }))
  const rowId = (await drill.json('list --state pending')).rows[0].id
  for (const text of ['csv;17', 'an unreadable secret']) drill.send(text)
  await drill.run()
  const logged = drill.logs
    .filter(({ message }) => message === 'event became a dead letter')
    .map(({ eventId }) => String(eventId))
  const [decoded, unreadable, ofRow] = [/import/, UUID, /old/].map((form) =>
    shellQuote(logged.find((id) => form.test(id)) ?? ''),
  )
  for (const id of [decoded, unreadable, '123456', rowId])
    expect((await drill.type(`show ${id}`)).words).toContain('status dead')
  for (const id of [unreadable, ofRow]) await drill.type(`forget ${id} --yes`)
  provider.isDown = false
  await drill.type(`redrive ${decoded} --yes`)
  await drill.run()
  expect(provider.done).toEqual(['pay csv'])
  expect(await drill.search('secret')).toEqual([])
})

it("the CLI asks for --key when an argument could be one event's key or another event's group and sequence number", async () => {
  const drill = await openDrill({ shop: { handlers: [createProvider().handler('pay')] } })
  const source = 'https://example.org/shop'
  const ids = [
    await drill.write({ source, key: 'São Paulo 7' }),
    await drill.write({ source, group: 'São Paulo', sequence: 7 }),
  ]
  await drill.run()
  expect((await drill.type(`forget ${source} 'São Paulo 7' --yes`, 2)).words).toMatch(/2 events have this name.*--key/)
  expect(await drill.json(`show ${source} --key 'São Paulo 7'`)).toMatchObject({ id: ids[0] })
  expect(await drill.json(`show ${source} --group 'São Paulo' --sequence 7`)).toMatchObject({ id: ids[1] })
})
