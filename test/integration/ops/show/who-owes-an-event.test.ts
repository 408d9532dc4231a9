import { type DynamoDBClient, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { runningVersionOf } from '../../../../src/handler/define/manifest.ts'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import { discard, forget, type OutboxSystem, pause, resume, showEvent } from '../../../../src/ops/index.ts'
import { createOutbox } from '../../../../src/outbox/create-outbox.ts'
import { deadShard, rowKey } from '../../../../src/table/row.ts'
import { DAY, HOUR } from '../../../support/durations.ts'
import { deny } from '../../../support/faults/through.ts'
import { ANN, createRecorder, LATER, startLossySystem } from '../../../support/setups/lossy-system.ts'
import { change, storeRoutes } from '../../../support/shown.ts'

/**
 * Sets up two consumers that have each handled one event: `shop`, with the handlers `mail` and `pay`, and `stock`,
 * which subscribes to another event type.
 */
async function openShop() {
  const recorder = createRecorder()
  const [mail, pay] = [recorder.handler('mail'), recorder.handler('pay')]
  const world = await startLossySystem({
    shop: { handlers: [mail, pay] },
    stock: { handlers: [recorder.handler('count', 'item.sold')] },
  })
  await world.deliver({ key: 'first' })
  await world.deliver({ type: 'item.sold' })
  const show = (key: string, system: OutboxSystem = world.system) => showEvent(system, { source: 'shop', key })
  const owed = async (key: string, system?: OutboxSystem) => {
    const view = await show(key, system)
    return [...(view?.owedBy ?? []).map(({ name, state }) => `${name} ${state}`), ...(view?.unchecked ?? [])]
  }
  return { ...world, ...recorder, mail, pay, show, owed }
}

const BOTH = ['shop/mail not started', 'shop/pay not started']

it('`show` and `verify` agree on which handlers have not finished a lost event', async () => {
  const shop = await openShop()
  const id = await shop.lose({ key: 'lost' })
  expect(await shop.owed('lost')).toEqual(BOTH)
  expect(await shop.owed('first')).toEqual([])
  shop.skip(LATER)
  expect(await shop.owed('lost')).toEqual(BOTH)
  expect((await shop.check()).events).toEqual([
    { id, key: 'lost', consumer: 'shop', handlers: ['shop/mail', 'shop/pay'] },
  ])
})

it('`show` lists retrying and paused handlers as unfinished', async () => {
  const shop = await openShop()
  shop.retrying.add('mail slow')
  shop.refusing.add('mail bad')
  await shop.deliver({ key: 'bad' })
  await pause(shop.system, { name: 'shop/pay', by: ANN.by })
  shop.skip(60_000)
  await shop.deliver({ key: 'slow' })
  expect(await shop.owed('slow')).toEqual(['shop/mail retrying', 'shop/pay not started'])
  expect(await shop.owed('bad')).toEqual([])
  expect((await shop.show('slow'))?.owedBy[1]?.reason).toBe('paused')
  await resume(shop.system, { name: 'shop/pay' })
  shop.skip(1000)
  expect((await shop.show('slow'))?.owedBy[1]).not.toHaveProperty('reason')
})

it('`show` does not list a handler as unfinished if it was not deployed when the event arrived', async () => {
  const shop = await openShop()
  const newer = { handlers: [shop.mail, shop.handler('charge')] }
  shop.release(newer)
  await shop.deliver({ key: 'second' })
  expect(await shop.show('first')).toMatchObject({ owedBy: [] })
  expect(await shop.show('first')).not.toHaveProperty('skippedBy')
  for (const [version, key] of [
    [{}, 'rolled back'],
    [newer, 'third'],
  ] as const) {
    shop.skip(HOUR)
    shop.release(version)
    await shop.deliver({ key })
  }
  expect(await shop.show('rolled back')).toMatchObject({ owedBy: [], skippedBy: [{ name: 'shop/charge' }] })
})

it('`show` lists unfinished handlers only for the consumers that the event was sent to', async () => {
  const shop = await openShop()
  await shop.lose({ key: 'lost' })
  await shop.write({ key: 'elsewhere', type: 'item.sold' })
  await shop.relayPending()
  shop.release({ handlers: [shop.handler('mail', 'item.sold')] })
  shop.skip(HOUR)
  await shop.write({ type: 'item.sold' })
  await shop.relayPending()
  await shop.run()
  expect(await shop.owed('elsewhere')).toEqual([])
  const consumers = shop.system.consumers.slice(1)
  expect(await shop.owed('lost', { ...shop.system, consumers })).toEqual([
    expect.stringContaining('a queue of no known consumer'),
  ])
})

it('`show` uses the current routes to list the handlers of an unsent event', async () => {
  const shop = await openShop()
  await shop.write({ key: 'pending' })
  await shop.write({ key: 'later', deliverAt: shop.clock.now() + DAY })
  await shop.write({ key: 'canceled', deliverAt: shop.clock.now() + DAY })
  const outbox = createOutbox({ client: shop.system.dynamo, tableName: shop.system.outboxTable })
  await outbox.transact({ cancels: [{ source: 'shop', key: 'canceled' }] })
  expect(await shop.owed('pending')).toEqual([...BOTH, expect.stringContaining('no sweeper has stored the routes')])
  const to = [{ name: 'shop', queueUrl: shop.queue.url }]
  await storeRoutes(shop.system, [{ type: ['order.placed'], to }])
  expect(await shop.owed('pending')).toEqual(BOTH)
  expect(await shop.owed('later')).toEqual(BOTH)
  expect(await shop.owed('canceled')).toEqual([])
  await storeRoutes(shop.system, [
    { source: ['other'], to },
    { type: ['other'], to },
  ])
  expect(await shop.owed('pending')).toEqual([])
})

it('`show` lists the unfinished handlers of a polling worker', async () => {
  const shop = await openShop()
  const { dynamo: client, outboxTable: tableName } = shop.system
  const outbox = createOutbox({ client, tableName, delivery: 'worker' })
  await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', key: 'job', data: {} }] })
  expect(await shop.owed('job')).toEqual([
    expect.stringContaining('type. If one has run, name its ledger (--ledger-table)'),
  ])
  const ledger = createLedger({ client, tableName: shop.ledger.tableName })
  await ledger.noteManifest?.(runningVersionOf({ name: 'jobs', handlers: [shop.mail, shop.pay] }))
  await ledger.noteManifest?.(runningVersionOf({ name: 'other', handlers: [shop.handler('x', 'item.sold')] }))
  expect(await shop.owed('job')).toEqual(['jobs/mail not started', 'jobs/pay not started'])
  await client.send(
    new UpdateItemCommand({
      TableName: tableName,
      Key: { pk: { S: 'K#shop/job' }, sk: { S: '-' } },
      UpdateExpression: 'SET accepted = :names',
      ExpressionAttributeValues: { ':names': { SS: ['jobs/mail'] } },
    }),
  )
  expect(await shop.owed('job')).toEqual(['jobs/pay not started'])
})

it('`show` lists the unfinished handlers of follow-up events', async () => {
  const paid = { source: 'shop', type: 'order.paid', data: {} }
  const world = await startLossySystem({
    shop: { handlers: [on('order.placed', 'pay', (_, ctx) => ctx.commit([], { events: [paid] }))] },
    mail: { handlers: [on('order.paid', 'send', () => {})] },
  })
  await pause(world.system, { name: 'mail', by: ANN.by })
  const id = await world.deliver({})
  expect((await showEvent(world.system, { id }))?.chain?.events).toMatchObject([
    { id, owedBy: [] },
    { type: 'order.paid', handlers: [], owedBy: [{ name: 'mail/send', state: 'not started' }] },
  ])
})

it('`show` reports what it could not check instead of guessing which handlers are unfinished', async () => {
  const shop = await openShop()
  const only = (text: string) => [expect.stringContaining(text)]
  await shop.lose({ key: 'lost' })
  const dynamo: DynamoDBClient = deny(shop.system.dynamo, (input) => input.includes('"manifests"'))
  expect(await shop.owed('lost', { ...shop.system, dynamo })).toEqual(only('that needs dynamodb:Query'))

  await shop.lose({ key: 'old relay' })
  await change(shop.system, { source: 'shop', key: 'old relay' }, 'REMOVE sent')
  expect(await shop.owed('old relay')).toEqual(only('has not stored where it sent the event'))

  shop.skip(40 * DAY)
  expect(await shop.owed('lost')).toEqual(only('older than its ledger remembers'))

  const fresh = await startLossySystem({ shop: { handlers: [shop.mail] } })
  await fresh.lose({ key: 'lost' })
  expect(await shop.owed('lost', fresh.system)).toEqual(only('it has never stored its handlers'))
})

it("`show` reports the handlers as unknown if a custom decoder may change the event's type", async () => {
  const shop = await openShop()
  const running = runningVersionOf({ name: 'shop', handlers: [shop.mail, shop.pay] })
  const outline = { ...running.outline, decodeFirst: true as const }
  shop.skip(HOUR)
  const ledger = createLedger({ client: shop.system.dynamo, tableName: shop.ledger.tableName, clock: shop.clock })
  await ledger.noteManifest?.({ outline, version: 'decoding', queueUrl: shop.queue.url })
  await shop.lose({ key: 'lost' })
  expect(await shop.owed('lost')).toEqual([expect.stringContaining('only its `decode` knows')])
})

it('`show` lists no unfinished handlers after a failed outbox row is discarded', async () => {
  const shop = await openShop()
  await storeRoutes(shop.system, [{ to: [{ name: 'shop', queueUrl: shop.queue.url }] }])
  const id = await shop.write({ key: 'dead' })
  const key = rowKey({ source: 'shop', key: 'dead' })
  await shop.system.dynamo.send(
    new UpdateItemCommand({
      TableName: shop.system.outboxTable,
      Key: { pk: { S: key.pk }, sk: { S: key.sk } },
      UpdateExpression: 'SET #shard = :dead',
      ExpressionAttributeNames: { '#shard': 'shard' },
      ExpressionAttributeValues: { ':dead': { S: deadShard(key) } },
    }),
  )
  expect(await shop.owed('dead')).toEqual(BOTH)
  expect(await discard(shop.system, { select: { ids: [id] }, ...ANN })).toMatchObject({ done: 1 })
  expect(await shop.owed('dead')).toEqual([])
})

it('`show` lists no unfinished handlers for an event that `forget --undelivered` has erased', async () => {
  const shop = await openShop()
  await pause(shop.system, { name: 'shop/pay', by: ANN.by })
  shop.skip(60_000)
  const id = await shop.deliver({ key: 'gone' })
  expect(await shop.owed('gone')).toEqual(['shop/pay not started'])
  await forget(shop.system, { id }, { ...ANN, undelivered: true })
  expect(await shop.owed('gone')).toEqual([])
  await shop.expire(id)
  expect(await showEvent(shop.system, { id })).toMatchObject({ forgotten: true, owedBy: [] })
})

it("`show` still lists unfinished handlers after the event's outbox row has expired", async () => {
  const shop = await openShop()
  await pause(shop.system, { name: 'shop/pay', by: ANN.by })
  shop.skip(60_000)
  await shop.expire(await shop.deliver({ key: 'gone' }))
  expect(await shop.owed('gone')).toEqual(['shop/pay not started'])
  shop.skip(20 * DAY)
  expect(await shop.owed('gone')).toEqual([expect.stringContaining('older than its ledger remembers')])
})
