import { DeleteItemCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import { CreateQueueCommand } from '@aws-sdk/client-sqs'
import { expect, it } from 'vitest'
import { on } from '../../../../src/handler/define/handler.ts'
import { WHAT_STAYS } from '../../../../src/ops/forget/what-stays.ts'
import { discard, type ForgetReport, forget, listDeadLetters, pause, showEvent } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { asks, precededBy } from '../../../support/faults/wire.ts'
import { row } from '../../../support/outbox-rows.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const ANN = { by: 'ann' }
const UNDELIVERED = { ...ANN, undelivered: true }
const K = { source: 'shop', key: 'k' }
const cloudEvent = (source: string, id: string, more = {}) =>
  JSON.stringify({ specversion: '1.0', id, source, type: 'order.placed', data: `of-${source}`, ...more })

it('an event erased while queued leaves no dead letter if its handler then fails', async () => {
  const shop = openWiredShop()
  await shop.write({ key: 'k', data: 'secret' })
  await shop.relayPending()
  const ref = { source: 'shop', key: 'k' }
  expect((await forget(shop.system, ref, ANN)).remains).toMatchObject([
    { where: 'queue', name: 'c.fifo', until: expect.any(Number) },
  ])
  await shop.run()
  expect(await forget(shop.system, ref, ANN)).not.toHaveProperty('remains')
  expect(shop.search('secret')).toEqual([])
})

it('`forget` reports data in the queue until the consumer has received the message', async () => {
  const shop = openWiredShop()
  shop.fix()
  await shop.write({ key: 'k' })
  await shop.relayPending()
  expect((await forget(shop.system, K, UNDELIVERED)).remains).toMatchObject([{ where: 'queue' }])
  await shop.run()
  expect(await forget(shop.system, K, UNDELIVERED)).not.toHaveProperty('remains')
})

it('the result of `forget` says that the key and the group stay, as they do', async () => {
  const shop = openWiredShop()
  shop.fix()
  await shop.write({ key: 'k', group: 'ann@example.com', data: 'secret' })
  await shop.relayPending()
  await shop.run()

  const group = { source: 'shop', group: 'ann@example.com' }
  for (const dryRun of [true, false])
    expect(await forget(shop.system, group, { ...ANN, dryRun })).toMatchObject({
      notes: [expect.stringMatching(/key, group and timer name stay in its outbox and ledger rows/)],
      warnings: [expect.stringMatching(/^--group misses the timers/)],
    })
  expect(shop.search('secret')).toEqual([])
  expect(shop.search('ann@example.com')).not.toEqual([])

  const none = await forget(shop.system, { source: 'shop', key: 'unknown' }, ANN)
  expect([none.notes, none.warnings]).toEqual([undefined, undefined])
})

it('`forget` ignores a change of its options during the call', async () => {
  const shop = openWiredShop()
  shop.fix()
  const [id] = await shop.order(['k'])
  const options = { ...ANN, dryRun: true, undelivered: false }

  const planning = forget(shop.system, K, options)
  options.dryRun = false
  expect(await planning).toMatchObject({ row: 'forgotten', events: [{ id }] })

  const erasing = forget(shop.system, K, options)
  options.undelivered = true
  await erasing
  expect(shop.rows.get(id, '! forgotten')).toHaveProperty('forgotten')
  expect(shop.rows.get(id, '! forgotten')).not.toHaveProperty('undelivered')
})

it('`forget` warns that the relay may still send an event it has already read', async () => {
  const shop = openWiredShop()
  await shop.write({ key: 'k', data: 'secret' })
  let report: ForgetReport | undefined
  shop.relay.once(
    asks('SendMessageBatch'),
    precededBy(async () => {
      report = await forget(shop.system, K, UNDELIVERED)
    }),
  )
  await shop.relayPending()
  expect(shop.search('secret')).toEqual(['c.fifo'])
  expect(report?.remains).toMatchObject([{ where: 'outbox', text: expect.stringContaining('the relay') }])
  expect(await forget(shop.system, K, UNDELIVERED)).not.toHaveProperty('remains')
})

it('for three minutes after erasing an unsent event, `forget` warns that the relay may have a copy', async () => {
  const shop = openWiredShop()
  await shop.write({ key: 'k' })
  const placesAfter = async (ms: number) => {
    shop.skip(ms)
    return (await forget(shop.system, K, UNDELIVERED)).remains?.map(({ where }) => where)
  }
  expect(await placesAfter(0)).toEqual(['outbox'])
  expect(await placesAfter(2.5 * MINUTE)).toEqual(['outbox'])
  expect(await placesAfter(MINUTE)).toBeUndefined()
  shop.send('sent, and not marked')
  expect(await placesAfter(0)).toEqual(['queue'])
})

it('`forget` reports no queued data for a handled event when two consumers share a ledger', async () => {
  const shop = openWiredShop()
  shop.fix()
  await shop.order(['k'])
  shop.send('another message')
  shop.skip(3 * MINUTE)
  const { QueueUrl: queueUrl = '' } = await shop.system.sqs.send(
    new CreateQueueCommand({ QueueName: 'other.fifo', Attributes: { FifoQueue: 'true' } }),
  )
  const remainsAs = async (name: string) => {
    const consumers = shop.system.consumers.flatMap((one) => [
      { ...one, name },
      { ...one, name: 'Other', queueUrl },
    ])
    return (await forget({ ...shop.system, consumers }, K, ANN)).remains
  }
  expect(await remainsAs('Shop')).toBeUndefined()
  const { dynamo } = shop.system
  const TableName = shop.ledgerTable
  for (const { pk, sk } of (await dynamo.send(new ScanCommand({ TableName }))).Items ?? [])
    if (pk?.S === 'manifests' && sk) await dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
  expect(await remainsAs('Shop')).toMatchObject([{ text: expect.stringMatching(/whether c\/pay .* `consumerName`/) }])
  expect(await remainsAs('c')).toBeUndefined()
})

it.each([
  ['a dead letter stored in the ledger and the DLQ', false],
  ['a dead letter stored only in the DLQ', true],
])('`forget` of %s reports that its FIFO message is unreachable behind ten others', async (_, withoutLetters) => {
  const shop = openWiredShop({ withoutLetters, handler: { onDeadLetter: 'continue' } })
  const ids = await shop.order(upTo(11), 'g')
  const ref = { source: 'shop', key: '11' }
  for (const _ of [1, 2])
    expect((await forget(shop.system, ref, ANN)).remains).toMatchObject([{ where: 'dead-letter queue' }])
  expect(shop.deadLetters.depth().visible).toBe(11)
  await discard(shop.system, { ...ANN, select: { ids: [ids[0]] }, reason: 'a test' })
  expect(await forget(shop.system, ref, ANN)).not.toHaveProperty('remains')
  expect((await listDeadLetters(shop.system)).items).toHaveLength(9)
  expect(shop.search('secret-11!')).toEqual([])
})

it("`forget` reports that data remains in the queue while one of the event's handlers is paused", async () => {
  const shop = openWiredShop({ names: ['mail', 'pay'] })
  shop.fix()
  await pause(shop.system, { ...ANN, name: 'c/pay' })
  const [id] = await shop.order([1])
  expect((await forget(shop.system, { id }, { ...ANN, undelivered: true })).remains).toMatchObject([{ where: 'queue' }])
})

it('`forget` erases the error message of a failed attempt, even if a later attempt succeeded', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 8 } })
  const [id] = await shop.order([1])
  shop.fix()
  await shop.run(MINUTE)
  expect(await forget(shop.system, { id }, ANN)).toEqual({
    row: 'forgotten',
    entries: 1,
    messages: 0,
    notes: [WHAT_STAYS],
  })
  expect(shop.search('secret')).toEqual([])
})

it('`forget` does not erase a different event that has the same key or id', async () => {
  const shop = openWiredShop()
  const [id] = await shop.order(['k'])
  shop.send(cloudEvent('shop', 'other', { subject: 'k' }))
  shop.send(cloudEvent('crm', id))
  await shop.run()
  expect(await forget(shop.system, { id: 'shop/other' }, ANN)).toMatchObject({
    row: 'not-found',
    entries: 1,
    messages: 1,
  })
  expect((await showEvent(shop.system, { id }, { data: true }))?.body).toContain('secret')
  expect(await forget(shop.system, { id }, ANN)).toEqual({
    row: 'forgotten',
    entries: 1,
    messages: 1,
    notes: [WHAT_STAYS],
  })
  expect(shop.search('of-crm')).toEqual(['ledger-c', 'c-dead.fifo'])
})

it('forget finds a dead letter by key or group after its outbox row has expired', async () => {
  const shop = openWiredShop({ handler: { onDeadLetter: 'continue' } })
  await shop.order(['zoë 1'])
  await shop.order([2, 3], 'g')
  await shop.order([4], 'g2')
  shop.skip(60 * DAY)
  shop.deadLetters.purge()
  const outbox = shop.fake.table(shop.system.outboxTable)
  for (const { pk, sk } of outbox.items()) outbox.delete(pk?.S ?? '', sk?.S)
  expect(await forget(shop.system, { source: 'shop', key: 'zoë 1' }, ANN)).toEqual({
    row: 'not-found',
    entries: 1,
    messages: 0,
    notes: [WHAT_STAYS],
  })
  expect(await forget(shop.system, { source: 'shop', group: 'g' }, ANN)).toMatchObject({ entries: 2 })
  expect((await listDeadLetters(shop.system)).items).toMatchObject([{ key: '4' }])
})

it('`forget` by id warns that outbox data may remain unless the caller allows a table scan', async () => {
  const shop = openWiredShop()
  const id = await shop.write({ key: 'k' })
  await shop.relayPending()
  shop.queue.purge()
  shop.skip(3 * MINUTE)
  expect(await forget(shop.system, { id }, ANN)).toMatchObject({ row: 'not-found', remains: [{ where: 'outbox' }] })
  expect(await forget(shop.system, { id }, { ...ANN, onEstimate: () => true })).toEqual({
    row: 'forgotten',
    entries: 0,
    messages: 0,
    notes: [WHAT_STAYS],
  })
})

it('forget refuses to erase a group that has an unfinished event', async () => {
  const shop = openWiredShop()
  await shop.order([1], 'g')
  await shop.write({ group: 'g' })
  const group = { source: 'shop', group: 'g' }
  await expect(forget(shop.system, group, ANN)).rejects.toMatchObject({ code: 'INVALID_USE' })
  await expect(forget(shop.system, { ...group, sequence: undefined } as never, ANN)).rejects.toMatchObject({
    code: 'INVALID_SETTING',
  })
  expect(shop.search('secret')).toEqual(['outbox', 'ledger-c', 'c-dead.fifo'])
})

it('`forget` finds a custom-format outbox row by the event id that `decode` returns', async () => {
  const shop = openWiredShop({
    decode: (data) => ({ id: data.slice(0, 1), source: 'csv', type: 'order.placed', data }),
  })
  for (const body of ['1;secret', '2;other'])
    shop.fake
      .table(shop.system.outboxTable)
      .put(row({ pk: 'mine', sk: body[0] ?? '' }, { body, extra: { v: undefined } }) as never)
  await shop.run()
  expect(await forget(shop.system, { id: 'csv/1' }, { ...ANN, onEstimate: () => true })).toEqual({
    row: 'forgotten',
    entries: 1,
    messages: 1,
    notes: [WHAT_STAYS],
  })
  expect(shop.search('secret')).toEqual([])
  expect(shop.search('other')).toEqual(['outbox', 'ledger-c'])
})

it('`forget --related` warns if a follow-up event is missing from the outbox table', async () => {
  const next = on('order.placed', 'next', ({ key = '' }, ctx) =>
    ctx.commit([], {
      events: key.length < 3 ? [{ source: 'shop', type: 'order.placed', key: `${key}k`, data: {} }] : [],
    }),
  )
  const shop = openWiredShop({ handlers: [next] })
  const [id] = await shop.order(['k'])
  shop.fake.table(shop.system.outboxTable).delete('K#shop/kkk', '-')
  expect(await forget(shop.system, { source: 'shop', key: 'kk' }, { ...ANN, related: true })).toMatchObject({
    events: [{ key: 'kk' }, { key: 'kkk' }],
    related: [{ id, relation: 'cause' }],
    remains: [{ where: 'outbox', name: 'of c/next' }],
  })
  expect(shop.search('secret')).toEqual(['outbox'])
})
