import { GetQueueAttributesCommand, SetQueueAttributesCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import { formatSequence } from '../../../../src/event/event.ts'
import { forget, listDeadLetters, redrive } from '../../../../src/ops/index.ts'
import { createRelay } from '../../../../src/relay/relay.ts'
import { createSweeper } from '../../../../src/relay/sweep/sweeper.ts'
import { GRACE_MS } from '../../../../src/table/row.ts'
import { streamRecord } from '../../../../src/testing/lambda-events.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { REGION, unorderedRow } from '../../../support/outbox-rows.ts'
import { deadAs } from '../../../support/setups/tables-and-queues.ts'
import { ANN, fail, openWiredShop } from '../../../support/setups/wired-shop.ts'

const K = { source: 'shop', key: 'k' }

describe.each([
  ['stored in the ledger and the DLQ', false],
  ['stored only in the DLQ', true],
])('when a new event reuses the idempotency key of a dead letter %s,', (_, withoutLetters) => {
  async function usedTwice() {
    const shop = openWiredShop({ withoutLetters })
    const [first] = await shop.order(['k', 'other'])
    shop.skip(8 * DAY)
    shop.outboxRows.delete('K#shop/k', '-')
    // Imitate the first release, whose ledger rows have no `event` attribute.
    for (const { event: _, ...row } of withoutLetters ? shop.rows.items() : []) shop.rows.put(row)
    shop.fix()
    const [second] = await shop.order(['k'])
    return { shop, first, second }
  }

  it('`forget` by key erases both the old and the new event', async () => {
    const { shop, first, second } = await usedTwice()
    const events = [
      { id: first, deadLetter: true, handlers: [{ name: 'c/pay', state: 'dead' }] },
      { id: second, state: 'relayed', handlers: [{ name: 'c/pay', state: 'handled' }] },
    ]
    expect(await forget(shop.system, K, { ...ANN, dryRun: true })).toMatchObject({ events })
    const report = await forget(shop.system, K, ANN)
    expect(report.events).toMatchObject(events)
    expect(report.remains).toEqual(undefined)
    expect(report.unchecked).toEqual(undefined)
    expect(await shop.listed()).toEqual([`other ${withoutLetters ? 'copy' : 'dead'}`])
    expect(shop.search('secret-k!')).toEqual([])
  })

  it('`forget` by id erases only the event with that id', async () => {
    const { shop, second } = await usedTwice()
    await forget(shop.system, { id: second }, ANN)
    expect(await shop.listed()).toHaveLength(2)
  })
})

it.each([
  ['group', 'stored in the ledger and the DLQ', false],
  ['group', 'stored only in the DLQ', true],
  ['key', 'stored in the ledger and the DLQ', false],
])(
  '`forget` by %s erases a dead letter %s, along with a newer event that has the same sequence number',
  async (form, _, withoutLetters) => {
    const shop = openWiredShop({ withoutLetters })
    const [first] = await shop.order(['old'], 'g')
    const { sequence = 0 } = (await listDeadLetters(shop.system)).items[0] ?? {}
    shop.outboxRows.delete('G#shop/g', formatSequence(sequence))
    for (const { event: _, ...row } of withoutLetters ? shop.rows.items() : []) shop.rows.put(row)
    shop.fix()
    const [second] = await shop.order(['new'], 'g')
    shop.skip(HOUR)
    const ref = form === 'group' ? { source: 'shop', group: 'g', sequence } : { source: 'shop', key: `g ${sequence}` }
    const report = await forget(shop.system, ref, ANN)
    expect(report.events?.map(({ id }) => id)).toEqual([first, second])
    expect(report.remains).toEqual(undefined)
    expect(shop.search('secret-old!')).toEqual([])
    expect(shop.search('secret-new!')).toEqual([])
  },
)

it('a dry run of forget shows which follow-up events are dead letters', async () => {
  const shop = openWiredShop()
  const events = ['refund', 'mail'].map((key) => ({ source: 'shop', type: 'order.placed', key, data: 1 }))
  shop.handle = (run) => {
    if (run.event.key === 'refund') fail(run)
    return run.event.key === 'k' && run.ctx.commit([], { events })
  }
  await shop.order(['k'])
  const marks = async () => {
    const report = await forget(shop.system, K, { ...ANN, related: true, dryRun: true })
    return report.events?.map(({ key, deadLetter, handlers }) => [key, deadLetter, handlers?.[0]?.state])
  }
  expect(await marks()).toEqual([
    ['k', undefined, 'handled'],
    ['refund', true, 'dead'],
    ['mail', undefined, 'handled'],
  ])
  await redrive(shop.system, { ...ANN, select: { all: true } })
  expect((await marks())?.[1]?.[1]).toBe(true)
})

describe('while SQS reports a possibly stale message count of 0, `forget`', () => {
  const places = async (shop: ReturnType<typeof openWiredShop>) =>
    (await forget(shop.system, K, ANN)).remains?.map(({ where }) => where)

  it.each([
    ['a minute ago', 0],
    ['an hour ago', HOUR],
  ])('warns that the queue may hold a just-sent event that was written %s', async (_, late) => {
    const shop = openWiredShop()
    shop.queue.setCountLag(MINUTE)
    await shop.write({ key: 'k' })
    shop.skip(late)
    await shop.relayPending()
    shop.skip(59_000)
    expect([await places(shop), await places(shop)]).toEqual([['queue'], ['queue']])
    await shop.run()
    expect(await places(shop)).toBeUndefined()
  })

  it.each([
    ['relay', 0],
    ['sweeper', HOUR],
  ])('warns about an event just sent by a %s that has a custom `keepRelayedSeconds`', async (_, late) => {
    const shop = openWiredShop()
    const { clock, direct, queue } = shop
    queue.setCountLag(MINUTE)
    await shop.write({ key: 'k' })
    shop.skip(late)
    const routes = [{ to: createSqsPublisher({ client: direct.sqs, queueUrl: queue.url }) }]
    const options = {
      client: direct.dynamo,
      tableName: direct.outboxTable,
      routes,
      clock,
      keepRelayedSeconds: 30 * 86_400,
    }
    const context = { getRemainingTimeInMillis: () => 20_000 }
    const Records = shop.outboxRows.items().map((image) => streamRecord({ newImage: image as never, region: REGION }))
    await (late === 0 ? createRelay(options)({ Records }, context) : createSweeper(options)(undefined, context))
    expect(await places(shop)).toEqual(['queue'])
  })

  it('warns that the DLQ may hold an older dead letter with the same key', async () => {
    const shop = openWiredShop({ withoutLetters: true })
    shop.deadLetters.setCountLag(MINUTE)
    const [id] = await shop.order(['k'])
    shop.outboxRows.delete('K#shop/k', '-')
    for (const { event: _, ...row } of shop.rows.items()) shop.rows.put(row)
    shop.fix()
    await shop.order(['k'])
    expect((await forget(shop.system, K, ANN)).remains).toMatchObject([{ where: 'dead-letter queue', id }])
  })

  it('warns that the queue may hold a dead letter that was just redriven', async () => {
    const shop = openWiredShop()
    await shop.order(['k'])
    shop.skip(HOUR)
    shop.queue.setCountLag(MINUTE)
    await redrive(shop.system, { ...ANN, select: { all: true } })
    expect(await places(shop)).toEqual(['queue'])
  })

  it.each(['sent', 'redriven'])("warns about a %s event that waits for the queue's `DelaySeconds`", async (how) => {
    const shop = openWiredShop({ visibilitySeconds: 60 })
    await (how === 'sent' ? shop.write({ key: 'k' }) : shop.order(['k']))
    shop.queue.setAttributes({ DelaySeconds: '900' })
    await (how === 'sent' ? shop.relayPending() : redrive(shop.system, { ...ANN, select: { all: true } }))
    for (const call of ['first', 'second']) {
      shop.skip(5 * MINUTE)
      expect(await places(shop), call).toEqual(['queue'])
    }
    await shop.run(10 * MINUTE)
    expect(await places(shop)).toBeUndefined()
  })

  it.each([true, false])(
    "warns about a copy that waits for the DLQ's `DelaySeconds` (only copy: %s)",
    async (withoutLetters) => {
      const shop = openWiredShop({ withoutLetters })
      shop.deadLetters.setAttributes({ DelaySeconds: '900' })
      await shop.order(['k'])
      for (const call of ['first', 'second']) {
        shop.skip(5 * MINUTE)
        expect(await places(shop), call).toContain('dead-letter queue')
      }
      shop.skip(10 * MINUTE)
      expect(await places(shop)).toBeUndefined()
    },
  )

  it('warns about a delayed event that no handler takes, although the consumer has run since', async () => {
    const shop = openWiredShop({ visibilitySeconds: 60, ignore: ['noise'] })
    shop.queue.setAttributes({ DelaySeconds: '900' })
    await shop.write({ key: 'earlier', type: 'noise' })
    await shop.relayPending()
    shop.skip(10 * MINUTE)
    await shop.write({ key: 'k', type: 'noise' })
    await shop.relayPending()
    await shop.run(6 * MINUTE)
    expect(await places(shop)).toEqual(['queue'])
  })

  it('reports no remaining data for an event that was sent two minutes ago', async () => {
    const shop = openWiredShop()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(2 * MINUTE)
    expect(await places(shop)).toBeUndefined()
  })

  it.each([
    ['warns about an event that reached only some destinations a minute ago', MINUTE, ['queue']],
    ['does not warn about an event that reached only some destinations three minutes ago', 3 * MINUTE, undefined],
  ])('%s', async (_, ago, expected) => {
    const shop = openWiredShop()
    shop.queue.setCountLag(MINUTE)
    const row = deadAs(unorderedRow('k', { accepted: ['c'] }), 'refused')
    shop.outboxRows.put({ ...row, due: { N: String(shop.clock.now() - ago + GRACE_MS) } } as never)
    if (expected) shop.send('the message')
    for (const call of ['first', 'second']) expect(await places(shop), call).toEqual(expected)
  })

  it('warns about a just-sent event on a second run too', async () => {
    const shop = openWiredShop()
    shop.queue.setCountLag(MINUTE)
    await shop.write({ key: 'k' })
    await shop.relayPending()
    for (const call of ['first', 'second']) expect(await places(shop), call).toEqual(['queue'])
  })

  it('does not warn about a scheduled event that was never sent', async () => {
    const shop = openWiredShop()
    await shop.write({ key: 'k', deliverAt: shop.clock.now() + DAY })
    await forget(shop.system, K, { ...ANN, undelivered: true })
    expect(await places(shop)).toBeUndefined()
  })
})

it("a copy that waits for the DLQ's `DelaySeconds` makes neither a list nor a redrive incomplete", async () => {
  const shop = openWiredShop()
  shop.deadLetters.setAttributes({ DelaySeconds: '900' })
  await shop.order(['k'])
  expect(await listDeadLetters(shop.system)).toMatchObject({ items: [{}], hidden: 0 })
  expect(await redrive(shop.system, { select: { all: true }, by: 'ann' })).toMatchObject({ done: 1, hidden: 0 })
})

it('`forget` deletes or reports a delayed DLQ copy, whenever its delay ends during the call', async () => {
  let requests = 0
  for (let endsBefore = 0; endsBefore <= requests; endsBefore++) {
    const shop = openWiredShop({ withoutLetters: true })
    shop.deadLetters.setAttributes({ DelaySeconds: '900' })
    await shop.order(['k'])
    shop.skip(5 * MINUTE)

    requests = 0
    const send = (command: never) => {
      if (requests++ === endsBefore) shop.skip(11 * MINUTE)
      return shop.system.sqs.send(command)
    }
    const sqs = Object.assign(Object.create(shop.system.sqs), { send })
    const { messages, remains = [] } = await forget({ ...shop.system, sqs }, K, ANN)
    const isReported = remains.some(({ where }) => where === 'dead-letter queue')
    expect(messages === 1 || isReported, `the delay ends before request ${endsBefore}`).toBe(true)
  }
  expect(requests).toBeGreaterThan(1)
})

it('`forget` reports a delayed copy only for the DLQ that has it', async () => {
  const shop = openWiredShop({ consumers: ['a', 'b'] })
  const QueueUrl = shop.system.consumers[1]?.deadLetterQueueUrl
  await shop.system.sqs.send(new SetQueueAttributesCommand({ QueueUrl, Attributes: { DelaySeconds: '900' } }))
  await shop.order(['k'])
  shop.skip(5 * MINUTE)
  expect(await forget(shop.system, K, ANN)).toMatchObject({ messages: 1, remains: [{ name: 'b-dead.fifo' }] })
})

it.each(['late', 'unreadable'])(
  'a second `forget` after the delay deletes a DLQ copy that the first has missed because the counts were %s',
  async (counts) => {
    const shop = openWiredShop({ withoutLetters: true })
    shop.deadLetters.setAttributes({ DelaySeconds: '900' })
    if (counts === 'late') shop.deadLetters.setCountLag(MINUTE)
    await shop.order(['k'])

    const send = async (command: object) => {
      if (counts === 'unreadable' && command instanceof GetQueueAttributesCommand) throw new Error('no answer')
      return shop.system.sqs.send(command as never)
    }
    const sqs = Object.assign(Object.create(shop.system.sqs), { send })
    await forget({ ...shop.system, sqs }, K, ANN)
    expect(shop.search('secret-k!')).not.toEqual([])

    shop.skip(15 * MINUTE)
    await forget(shop.system, K, ANN)
    expect(shop.search('secret-k!')).toEqual([])
  },
)
