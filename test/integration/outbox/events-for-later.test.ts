import { type AttributeValue, TransactWriteItemsCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { beforeEach, expect, it } from 'vitest'
import { createDynamoRowStore } from '../../../src/dispatch/dynamo-row-store.ts'
import type { EventKey, NewEvent } from '../../../src/event/event.ts'
import { createOutbox, type Outbox, type Transaction } from '../../../src/outbox/create-outbox.ts'
import { rowKey, rowState, scheduledShard } from '../../../src/table/row.ts'
import type { AttributeWrite, TransactionInput } from '../../../src/transaction/item-forms.ts'
import { type TestClock, testClock } from '../../support/clock.ts'
import { HOUR } from '../../support/durations.ts'
import { networkError } from '../../support/faults/faults.ts'
import { describeOnBoth, type OpenTable } from '../../support/services/both-dynamos.ts'

const REGION = 'us-east-1'
const ref = { source: 'shop', key: 'timeout/1' }
const order = { source: 'shop', type: 'order.placed', key: 'order/1', data: 1 }

describeOnBoth('events scheduled with `deliverAt`', 'outboxTable', (open) => {
  let clock: TestClock
  let table: OpenTable
  let outbox: Outbox<AttributeWrite>
  beforeEach(async () => {
    clock = testClock()
    table = await open()
    outbox = createOutbox({ client: table.client, tableName: table.tableName, region: REGION, clock })
  })

  const timeout = (): NewEvent => ({
    ...ref,
    type: 'order.timeout',
    data: {},
    deliverAt: new Date(clock.now() + HOUR),
  })
  const stateAt = async ({ source, key }: EventKey) => {
    const item = await table.get(rowKey({ source, key }))
    return item && rowState(item['shard']?.S, item['canceled'])
  }
  /**
   * Runs the transaction with an extra application item under `pk`. `isWritten` in the result tells whether that item
   * exists afterwards.
   */
  const write = async (pk: string, transaction: Transaction<AttributeWrite>) => {
    const Item: Record<string, AttributeValue> = { pk: { S: pk }, sk: { S: '-' } }
    const writes = [{ Put: { TableName: table.tableName, Item, ConditionExpression: 'attribute_not_exists(pk)' } }]
    const answer = await outbox.transact({ writes, ...transaction })
    return { ...answer, isWritten: (await table.get({ pk, sk: '-' })) !== undefined }
  }
  const fire = () => {
    const key = rowKey(ref)
    const store = createDynamoRowStore({ client: table.client, tableName: table.tableName, clock })
    return store.fire([{ ...key, shard: scheduledShard(key) }], clock.now(), new AbortController().signal)
  }

  it('are stored as `scheduled`, or as `pending` if they are already due', async () => {
    await outbox.transact({ events: [timeout(), { ...order, deliverAt: new Date(clock.now()) }] })
    expect(await table.get(rowKey(ref))).toMatchObject({ due: { N: String(clock.now() + HOUR) } })
    expect([await stateAt(ref), await stateAt(order)]).toEqual(['scheduled', 'pending'])
  })

  it('stay canceled if the producer writes the same event again', async () => {
    const [first] = (await write('order', { events: [timeout()] })).events
    expect(await write('payment', { cancels: [ref, ref] })).toMatchObject({
      isWritten: true,
      cancels: [{ status: 'canceled' }, { status: 'canceled' }],
    })
    expect(await stateAt(ref)).toBe('canceled')
    expect(await write('order', { events: [timeout()] })).toMatchObject({
      duplicate: true,
      events: [{ id: first?.id }],
    })
    expect(await outbox.transact({ events: [timeout()], cancels: [], onExisting: 'commit' })).toMatchObject({
      duplicate: true,
    })
    expect(await stateAt(ref)).toBe('canceled')
    expect(await fire()).toEqual(['stale'])
  })

  it('have the status `too-late` if they have fired before they are canceled', async () => {
    await outbox.transact({ events: [timeout()] })
    expect(await fire()).toEqual(['written'])
    expect(await fire()).toEqual(['stale'])
    const payment = { events: [order], cancels: [ref, { source: 'shop', key: 'other' }] }
    expect(await write('payment', payment)).toMatchObject({
      duplicate: false,
      isWritten: true,
      cancels: [{ ...ref, status: 'too-late' }, { status: 'unknown' }],
    })
    expect(await write('payment', payment)).toMatchObject({
      duplicate: true,
      cancels: [{ ...ref, status: 'too-late' }, { status: 'unknown' }],
    })
    expect(await stateAt(ref)).toBe('pending')
    expect(await outbox.transact({ cancels: [ref] })).toEqual({
      duplicate: false,
      events: [],
      cancels: [{ ...ref, status: 'too-late' }],
    })
  })

  it('are never delivered if the cancellation is committed before the event is written', async () => {
    expect(await outbox.transact({ cancels: [ref] })).toMatchObject({ cancels: [{ status: 'unknown' }] })
    expect(await write('order', { events: [timeout()] })).toMatchObject({ duplicate: false, isWritten: true })
    expect(await stateAt(ref)).toBe('canceled')
    expect(await write('order', { events: [timeout()] })).toMatchObject({ duplicate: true })
  })

  it('are the only events that the `cancels` option can stop', async () => {
    await outbox.transact({ events: [{ ...order, group: 'g' }] })
    expect(await outbox.transact({ cancels: [order] })).toMatchObject({
      cancels: [{ source: 'shop', key: 'order/1', status: 'too-late' }],
    })
    await outbox.transact({ cancels: [ref] })
    const call = outbox.transact({ events: [{ ...ref, type: 't', group: 'g', data: 1 }] })
    expect((await call).events).toMatchObject([{ inserted: true, state: 'pending' }])
  })

  it("are canceled successfully even if the transaction's response is lost", async () => {
    await outbox.transact({ events: [timeout()] })
    const send = async (input: TransactionInput) => {
      await table.client.send(new TransactWriteItemsCommand(input as TransactWriteItemsInput))
      throw networkError()
    }
    const answer = await outbox.transact({ cancels: [ref], send })
    expect(answer).toMatchObject({ duplicate: false, cancels: [{ status: 'canceled' }] })
  })

  it.each<[string, object, string]>([
    ['a `deliverAt` string that is not a date', { deliverAt: 'soon' }, 'events[0].deliverAt'],
    ['an invalid Date as `deliverAt`', { deliverAt: new Date(Number.NaN) }, 'events[0].deliverAt'],
    ['a `deliverAt` more than ten years ahead', { deliverAt: '2036-02-03T00:00:00Z' }, 'events[0].deliverAt'],
    ['a `sequence`, which they get when they fire', { group: 'g', sequence: 1 }, 'events[0].sequence'],
  ])('are rejected as invalid if they have %s', async (_, wrong, path) => {
    const call = outbox.transact({ events: [{ ...timeout(), ...wrong }] })
    await expect(call).rejects.toMatchObject({ code: 'INVALID_EVENT', details: { path } })
    await expect(outbox.transact({ cancels: [{ source: 'größe', key: 'k' }] })).rejects.toMatchObject({
      code: 'INVALID_EVENT',
      details: { path: 'cancels[0].source' },
    })
    const workers = createOutbox({ client: table.client, tableName: table.tableName, delivery: 'worker', clock })
    await expect(workers.transact({ events: [timeout()] })).rejects.toMatchObject({ code: 'INVALID_EVENT' })
    expect(await table.get(rowKey(ref))).toBeUndefined()
  })
})
