import { ScanCommand, TransactWriteItemsCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { beforeEach, expect, it } from 'vitest'
import { createOutbox, type Outbox } from '../../../src/outbox/create-outbox.ts'
import { rowKey, rowState } from '../../../src/table/row.ts'
import { timerRowKey } from '../../../src/table/timer-row.ts'
import type { TransactionInput } from '../../../src/transaction/item-forms.ts'
import { testClock } from '../../support/clock.ts'
import { HOUR } from '../../support/durations.ts'
import { networkError } from '../../support/faults/faults.ts'
import { describeOnBoth, type OpenTable } from '../../support/services/both-dynamos.ts'

const START = Date.UTC(2026, 0, 31, 12)
const source = '/shop'
const timer = { source, timer: 'unpaid/zoë 17' }
const timeAt = (hours: number) => new Date(START + hours * HOUR).toISOString()
const keyed = (hours: number, key?: string) => ({ source, type: 'unpaid', key, data: 1, deliverAt: timeAt(hours) })
const timed = (hours: number, key?: string) => ({ ...keyed(hours, key), ...timer })

describeOnBoth('setting and canceling timers', 'outboxTable', (open) => {
  let table: OpenTable
  let outbox: Outbox
  const connect = (): Outbox =>
    createOutbox({ client: table.client, tableName: table.tableName, region: 'us-east-1', clock: testClock(START) })
  beforeEach(async () => {
    table = await open()
    outbox = connect()
  })

  const set = async (hours: number, key?: string) =>
    (await connect().transact({ events: [timed(hours, key)] })).events[0]
  const cancel = async (key?: string) =>
    (await connect().transact({ cancels: [key ? { source, key } : timer] })).cancels?.[0]?.status
  /** Returns the due times of all scheduled events, in hours after `START`. */
  const waiting = async () => {
    const { Items = [] } = await table.client.send(
      new ScanCommand({ TableName: table.tableName, ConsistentRead: true }),
    )
    const rows = Items.filter(({ shard }) => rowState(shard?.S) === 'scheduled')
    return rows.map(({ due }) => (Number(due?.N) - START) / HOUR).sort()
  }
  const relay = async (key: string) => {
    const { shard: _, ...relayed } = (await table.get(rowKey({ source, key }))) ?? {}
    await table.put(relayed)
  }
  const apply = (input: TransactionInput) =>
    table.client.send(new TransactWriteItemsCommand(input as TransactWriteItemsInput))
  /**
   * Returns a `send` function that runs `meanwhile` after `transact` has done its reads and before its first write, to
   * simulate a race.
   */
  const sendAfter = (meanwhile: () => Promise<unknown>) => {
    let done: Promise<unknown> | undefined
    return async (input: TransactionInput) => {
      done ??= meanwhile()
      await done
      return apply(input)
    }
  }

  it('a timer can be rescheduled to a later or earlier time, atomically with other writes', async () => {
    expect(await set(2)).toMatchObject({
      inserted: true,
      state: 'scheduled',
      deliverAt: timeAt(2),
      previous: 'unknown',
    })
    const { events } = await outbox.collect((tx) => {
      tx.write({ Put: { TableName: table.tableName, Item: { pk: { S: 'order' }, sk: { S: '-' } } } })
      tx.enqueue(timed(5))
    })
    expect(events).toMatchObject([{ state: 'scheduled', deliverAt: timeAt(5), previous: 'canceled' }])
    expect(await table.get({ pk: 'order', sk: '-' })).toBeDefined()
    await set(1)
    expect(await waiting()).toEqual([1])
    expect(await table.get(timerRowKey(timer))).toMatchObject({ expires: { N: String(START / 1000 + 721 * 3600) } })
    expect(await set(-1)).toMatchObject({ state: 'pending', previous: 'canceled' })
    expect(await waiting()).toEqual([])
  })

  it('canceling a timer is idempotent', async () => {
    expect(await cancel()).toBe('unknown')
    await set(1)
    expect(await waiting()).toEqual([1])
    expect([await cancel(), await cancel()]).toEqual(['canceled', 'canceled'])
    expect(await waiting()).toEqual([])
  })

  it('canceling an expired timer does not cancel a newer event with the same key', async () => {
    await set(1, 'a')
    await table.remove(rowKey({ source, key: 'a' }))
    await outbox.transact({ events: [keyed(3, 'a')] })
    expect((await outbox.transact({ cancels: [timer] })).cancels).toEqual([{ ...timer, status: 'too-late' }])
    expect(await cancel()).toBe('too-late')
    expect(await waiting()).toEqual([3])
  })

  it.each(['cancel', 'commit'] as const)(
    "with `onExisting: '%s'`, an event with a duplicate key does not reschedule its timer",
    async (onExisting) => {
      const states = []
      for (const [n, key] of ['a', 'b', 'a', 'b'].entries())
        states.push((await outbox.transact({ events: [timed(n + 1, key)], onExisting })).events[0]?.state)
      expect(states).toEqual(['scheduled', 'scheduled', 'canceled', 'scheduled'])
      expect(await waiting()).toEqual([2])
    },
  )

  it('`transact` retries if the timer fires or is rescheduled during the call', async () => {
    await outbox.transact({ events: [timed(3, 'a')], send: sendAfter(() => set(2)) })
    expect(await waiting()).toEqual([3])
    const { cancels } = await outbox.transact({ cancels: [timer], send: sendAfter(() => relay('a')) })
    expect(cancels).toEqual([{ ...timer, status: 'too-late' }])
  })

  it("a retry after a lost response does not undo another caller's reschedule", async () => {
    const losing = (hours: number) => {
      let done: Promise<unknown> | undefined
      return async (input: TransactionInput) => {
        done ??= apply(input).then(() => set(hours))
        await done
        throw networkError()
      }
    }
    await expect(outbox.transact({ cancels: [timer], send: losing(1) })).rejects.toMatchObject({
      code: 'OUTCOME_UNKNOWN',
    })
    expect((await outbox.transact({ events: [timed(2)], send: losing(3) })).events).toMatchObject([{ inserted: true }])
    expect(await waiting()).toEqual([3])
  })

  it('a transaction that is skipped as a duplicate neither reschedules nor cancels any event', async () => {
    await outbox.transact({ events: [keyed(1, 'a'), keyed(2, 'b'), timed(3)] })
    expect(await outbox.transact({ events: [keyed(9, 'a')], cancels: [{ source, key: 'b' }, timer] })).toMatchObject({
      duplicate: true,
      events: [{ inserted: false, state: 'scheduled', deliverAt: timeAt(1) }],
      cancels: [{ status: 'skipped' }, { status: 'skipped' }],
    })
    expect(await waiting()).toEqual([1, 2, 3])
  })

  it("canceling by key returns `canceled`, `too-late` or `unknown`, depending on the event's state", async () => {
    await outbox.transact({ events: [keyed(1, 'a'), keyed(1, 'b')] })
    await relay('b')
    expect([await cancel('a'), await cancel('a'), await cancel('b')]).toEqual(['canceled', 'canceled', 'too-late'])
    await table.remove(rowKey({ source, key: 'b' }))
    expect([await cancel('b'), await cancel('b')]).toEqual(['unknown', 'unknown'])
  })

  it('canceling a key in advance stops a scheduled event, but not an immediate one', async () => {
    await set(1)
    for (const key of ['a', 'b']) await cancel(key)
    const { events } = await outbox.transact({ events: [timed(2, 'a'), { ...keyed(0, 'b'), deliverAt: undefined }] })
    expect(events.map(({ state }) => state)).toEqual(['canceled', 'pending'])
    expect(await waiting()).toEqual([1])
  })

  it('`transact` rejects a timer without `deliverAt`, the same timer twice, or too many timers', async () => {
    const many = (length: number) => Array.from({ length }, (_, n) => ({ ...timed(1), timer: `t${n}` }))
    await expect(outbox.transact({ events: [{ ...timed(1), deliverAt: undefined }] })).rejects.toThrow(
      'needs deliverAt',
    )
    await expect(outbox.transact({ events: [timed(1), timed(2)] })).rejects.toThrow('Name each timer once')
    await expect(outbox.transact({ events: [timed(1)], cancels: [timer] })).rejects.toThrow('Name each timer once')
    for (const length of [34, 101])
      await expect(outbox.transact({ events: many(length) })).rejects.toThrow('Split the work')
    for (const _ of ['set', 'move']) await outbox.transact({ events: many(33) })
    expect(await waiting()).toHaveLength(33)
  })
})
