import { randomBytes } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { pendingShard } from '../../../src/table/row.ts'
import { itemSize } from '../../../src/transaction/check-transaction.ts'
import { testClock } from '../../support/clock.ts'
import { DAY } from '../../support/durations.ts'
import { proves } from '../../support/project/cases.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { openShop, type Shop } from './orders-table.ts'

let dynamo: TestDynamo
beforeAll(async () => {
  dynamo = await startDynamo()
})
afterAll(() => dynamo.stop())

const firstOn = (now: number) => Math.floor(now / DAY) * 1e9 + 1
const placed = { source: 'shop', type: 'order.placed', data: 1 }
const autoIn = (group: string) => ({ ...placed, group, sequence: 'auto' as const })
const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/
const insertedOf = ({ events }: { readonly events: readonly { readonly inserted: boolean }[] }) =>
  events.map(({ inserted }) => inserted)

describe.each(['client', 'documentClient'] as const)('`transact` on an outbox created with a `%s`', (kind) => {
  let shop: Shop
  beforeAll(async () => {
    shop = await openShop(dynamo, { kind })
  })

  it("writes the caller's item and the event together", proves('no-ttl-on-pending', 'item-forms'), async () => {
    const more = { data: { total: 1 }, headers: { tenant: 'a' }, time: '2026-01-01T00:00:00Z' }
    const created = shop.clock.now()
    const result = await shop.outbox.transact({
      writes: [shop.newOrder('row', { total: 1, tags: ['x'] })],
      events: [{ ...placed, key: 'row', ...more }],
    })
    const { id } = result.events[0] ?? {}
    expect(result).toEqual({
      duplicate: false,
      events: [{ id: expect.stringMatching(UUID), inserted: true, state: 'pending' }],
    })
    expect(await shop.order('row')).toEqual({ id: 'row', total: 1, tags: ['x'] })
    const key = { pk: 'K#shop/row', sk: '-' }
    const row = (await shop.rows()).find(({ pk }) => pk === key.pk)
    expect(row).toEqual({
      ...key,
      id,
      v: 1,
      region: 'eu-central-1',
      type: 'order.placed',
      body: expect.any(String),
      created,
      hash: expect.any(String),
      shard: pendingShard(key),
      due: created + 120_000,
    })
    const body = { id, data: more.data, tenant: 'a', time: more.time, subject: 'row' }
    expect(JSON.parse(String(row?.['body']))).toMatchObject(body)
  })

  it('keeps the outbox row of an event with 300 bytes of data under 1 KB', async () => {
    const data = { text: 'x'.repeat(289) }
    await shop.outbox.transact({ events: [{ ...placed, group: 'order-0123456789', sequence: 1, data }] })
    const row = (await shop.rawRows()).find(({ pk }) => pk?.S === 'G#shop/order-0123456789')
    expect(JSON.stringify(data)).toHaveLength(300)
    expect(itemSize(row ?? {})).toBeLessThan(1024)
  })

  it(
    'returns `duplicate` and the original id if the same event is already stored',
    proves('key-already-stored'),
    async () => {
      const { outbox, order, newOrder } = shop
      const { events } = await outbox.transact({ events: [{ ...placed, key: 'dup', data: { a: 1, b: [2] } }] })
      const stored = [{ id: events[0]?.id, inserted: false, state: 'pending' }]
      const again = { events: [{ ...placed, key: 'dup', data: { b: [2], a: 1 } }] }
      expect(await outbox.transact({ writes: [newOrder('dup-2')], ...again })).toEqual({
        duplicate: true,
        events: stored,
      })
      expect(await order('dup-2')).toBeUndefined()
      const committed = await outbox.transact({ writes: [newOrder('dup-3')], ...again, onExisting: 'commit' })
      expect(committed).toEqual({ duplicate: false, events: stored })
      expect(await order('dup-3')).toBeDefined()
    },
  )

  it(
    'throws EVENT_CONFLICT and writes nothing if a different event has the same key',
    proves('key-already-stored'),
    async () => {
      const event = { ...placed, key: 'secret-key' }
      await shop.outbox.transact({ events: [event] })
      const message = expect.not.stringMatching(/secret|shop|paid/)
      for (const onExisting of ['cancel', 'commit'] as const)
        for (const change of [{ data: 2 }, { type: 'order.paid' }, { group: 'g' }]) {
          const call = { writes: [shop.newOrder('conflict')], events: [{ ...event, ...change }], onExisting }
          await expect(shop.outbox.transact(call)).rejects.toMatchObject({ code: 'EVENT_CONFLICT', message })
        }
      expect(await shop.order('conflict')).toBeUndefined()
    },
  )

  it('throws EVENT_CONFLICT for a mix of new and duplicate events, unless the `onExisting` option is `commit`', async () => {
    const [old, fresh] = [
      { ...placed, key: 'mix-1' },
      { ...placed, key: 'mix-2' },
    ]
    await shop.outbox.transact({ events: [old] })
    const events = [old, fresh]
    await expect(shop.outbox.transact({ events })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    expect(insertedOf(await shop.outbox.transact({ events, onExisting: 'commit' }))).toEqual([false, true])
  })

  it('writes nothing the second time if the caller repeats the same call', proves('job-runs-again'), async () => {
    const job = () =>
      shop.outbox.transact({
        writes: [shop.newOrder('job'), shop.increment('job-counter')],
        events: [{ ...placed, key: 'job' }, autoIn('jobs')],
      })
    const { duplicate, events } = await job()
    const { id } = events[0] ?? {}
    expect(duplicate).toBe(false)
    expect(await job()).toEqual({
      duplicate: true,
      events: [
        { id, inserted: false, state: 'pending' },
        { inserted: false, state: 'skipped' },
      ],
    })
    expect(await shop.order('job-counter')).toMatchObject({ count: 1 })
  })

  it(
    "reports which of the caller's writes failed its condition, and returns the existing item",
    proves('cancelled-retried'),
    async () => {
      await shop.outbox.transact({ writes: [shop.newOrder('taken', { total: 7 })] })
      const call = shop.outbox.transact({
        writes: [shop.increment('unrelated'), shop.newOrder('taken')],
        events: [{ ...placed, key: 'taken' }],
      })
      const item = kind === 'client' ? { id: { S: 'taken' }, total: { N: '7' } } : { id: 'taken', total: 7 }
      const details = { index: 1, item, reason: 'ConditionalCheckFailed' }
      await expect(call).rejects.toMatchObject({ code: 'CONDITION_FAILED', details })
      expect(await shop.order('unrelated')).toBeUndefined()
    },
  )

  it('commits the writes and events of a `collect` callback in one transaction', async () => {
    shop.faults.reset()
    expect(await shop.outbox.collect(() => 7)).toEqual({ duplicate: false, events: [], result: 7 })
    expect(shop.faults.calls).toEqual([])
    const { result, events } = await shop.outbox.collect(async (tx) => {
      tx.write(shop.newOrder('collected'))
      await tx.collect((inner) => inner.enqueue({ ...placed, key: 'collected' }))
      return 'done'
    })
    expect(result).toEqual('done')
    expect(events.length).toEqual(1)
    expect(shop.faults.calls).toEqual(['TransactWriteItemsCommand'])
    const nothing = shop.outbox.collect((tx) => {
      tx.write(shop.newOrder('dropped'))
      throw new Error('mine')
    })
    await expect(nothing).rejects.toThrow('mine')
    expect(await shop.order('dropped')).toBeUndefined()
  })

  it(
    'rejects invalid input without sending a request',
    proves('transaction-limits', 'two-actions-one-item'),
    async () => {
      shop.faults.reset()
      const event = { ...placed, key: 'limit' }
      const orders = (...ids: unknown[]) => ids.map((id) => shop.newOrder(`limit-${id}`))
      const Item = kind === 'client' ? { id: 'x' } : { id: { S: 'x' } }
      const refused: [code: string, call: object][] = [
        ['INVALID_TRANSACTION', { writes: orders(...Array(100).keys()), events: [event] }],
        ['INVALID_TRANSACTION', { events: [{ ...event, data: randomBytes(420_000).toString('base64') }] }],
        ['INVALID_EVENT', { events: [{ ...event, data: 'x'.repeat(1_045_000) }] }],
        ['INVALID_TRANSACTION', { writes: orders('x', 'x') }],
        ['INVALID_TRANSACTION', { writes: [{ Put: { TableName: 't', Item } }] }],
        ['EVENT_CONFLICT', { events: [event, { ...event, data: 2 }] }],
        ['INVALID_EVENT', { events: [{ ...event, data: { total: 1n } }] }],
      ]
      for (const [code, call] of refused)
        await expect(shop.outbox.transact(call as never)).rejects.toMatchObject({ code })
      expect(shop.faults.calls).toEqual([])
    },
  )

  it("passes the request to a custom `send` function, with items in the client's format", async () => {
    const inputs: unknown[] = []
    const writes = [shop.newOrder('framework')]
    const send = async (input: unknown) => inputs.push(input)
    await shop.outbox.transact({ writes, events: [{ ...placed, key: 'framework' }], send })
    const pk = kind === 'client' ? { S: 'K#shop/framework' } : 'K#shop/framework'
    const Put = expect.objectContaining({ TableName: shop.outboxTable, Item: expect.objectContaining({ pk }) })
    expect(inputs).toEqual([{ ClientRequestToken: expect.stringMatching(UUID), TransactItems: [...writes, { Put }] }])
  })
})

describe("a group's sequence numbers", () => {
  let shop: Shop
  beforeAll(async () => {
    shop = await openShop(dynamo, { kind: 'client' })
  })
  const outboxAt = (now: number) =>
    createOutbox({ client: dynamo.client, tableName: shop.outboxTable, clock: testClock(now) })
  const numbersFrom = (first: number, count: number) => Array.from({ length: count }, (_, n) => first + n)

  it('have no gaps when transactions run concurrently', proves('interleaved-in-group'), async () => {
    const auto = autoIn('interleaved')
    const writers = Array.from({ length: 12 }, (_, n) =>
      (n % 2 === 0 ? shop.outbox : shop.other).transact({ events: [auto, auto] }),
    )
    const numbers = (await Promise.all(writers)).map(({ events }) => events.map(({ sequence = 0 }) => sequence))
    expect(numbers.flat().sort()).toEqual(numbersFrom(firstOn(shop.clock.now()), 24))
    expect(numbers.every(([a = 0, b]) => a + 1 === b)).toBe(true)
  })

  it("keep increasing when some producers' clocks have passed midnight UTC and others have not", async () => {
    const midnight = Math.ceil(shop.clock.now() / DAY) * DAY
    const taken: number[] = []
    const write = async (_: unknown, n: number) => {
      const { events } = await outboxAt(midnight - 100 + (n % 2 === 0 ? -1 : 1) * n * 10_000).transact({
        events: [autoIn('midnight')],
      })
      taken.push(events[0]?.sequence ?? 0)
    }
    await Promise.all(Array.from({ length: 8 }, write))
    const rows = (await shop.rows()).filter(({ pk }) => pk === 'G#shop/midnight')
    const numbers = rows.map(({ sk }) => Number(sk))
    expect(taken.toSorted()).toEqual(numbers)
    expect(rows.map(({ prev }) => prev)).toEqual([0, ...numbers.slice(0, -1)])
  })
})

describe('an event with both a group and a key', () => {
  let shop: Shop
  beforeAll(async () => {
    shop = await openShop(dynamo, { kind: 'documentClient' })
  })
  const event = { ...placed, key: 'order-7', group: 'customer-1' }

  it('keeps its original sequence number when written a second time', proves('key-already-stored'), async () => {
    const { events } = await shop.outbox.transact({ events: [event] })
    await shop.outbox.transact({ events: [{ ...event, key: 'order-8' }] })
    shop.clock.advance(3_600_000)
    const again = await shop.other.transact({ events: [event] })
    expect(again).toEqual({
      duplicate: true,
      events: [{ ...events[0], inserted: false, state: 'stored' }],
    })
    expect((await shop.rows()).filter(({ pk }) => pk === 'G#shop/customer-1')).toHaveLength(2)
    const keyRow = (await shop.rows()).find(({ pk }) => pk === 'K#shop/order-7')
    expect(keyRow).toMatchObject({ id: events[0]?.id, sequence: events[0]?.sequence, group: 'customer-1' })
    expect(keyRow).not.toHaveProperty('shard')
  })

  it('causes EVENT_CONFLICT if an event without a group already has the same source and key', async () => {
    await shop.outbox.transact({ events: [{ ...placed, key: 'shared' }] })
    const call = shop.outbox.transact({ events: [{ ...event, key: 'shared' }] })
    await expect(call).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  })

  it('is skipped as a duplicate when written again with an explicit `sequence`', async () => {
    const version = { ...placed, key: 'version-1', group: 'versioned', sequence: 1 }
    await shop.outbox.transact({ events: [version] })
    const next = { ...version, key: 'version-2', sequence: 2 }
    const result = await shop.outbox.transact({ events: [version, next], onExisting: 'commit' })
    expect(insertedOf(result)).toEqual([false, true])
  })

  it('leaves no gap in the sequence numbers when it is skipped as a duplicate', async () => {
    const keyed = (n: number) => ({ ...event, group: 'holes', key: `hole-${n}` })
    await shop.outbox.transact({ events: [keyed(1)] })
    const call = { events: [keyed(2), keyed(1), keyed(3)], onExisting: 'commit' } as const
    const [two, one, three] = (await shop.outbox.transact(call)).events
    expect([two?.inserted, one?.inserted, three?.inserted]).toEqual([true, false, true])
    expect([two?.sequence, three?.sequence]).toEqual([(one?.sequence ?? 0) + 1, (one?.sequence ?? 0) + 2])
  })
})

describe('an outbox that is given a DynamoDBDocumentClient', () => {
  it(
    "applies the client's marshalling options to the caller's items, but not to outbox rows",
    proves('item-forms'),
    async () => {
      const translate = {
        marshallOptions: { convertEmptyValues: true, removeUndefinedValues: true },
        unmarshallOptions: { wrapNumbers: true },
      }
      const shop = await openShop(dynamo, { kind: 'documentClient', translate })
      const events = [{ ...autoIn('options'), data: { empty: '' } }]
      await shop.outbox.transact({ writes: [shop.newOrder('a', { total: 7, gone: undefined, empty: '' })], events })
      expect(await shop.order('a')).toEqual({ id: 'a', total: 7, empty: null })
      const call = shop.outbox.transact({ writes: [shop.newOrder('a')], events })
      await expect(call).rejects.toMatchObject({ details: { item: { total: { value: '7' } } } })
      const { events: second } = await shop.outbox.transact({ events })
      expect(second[0]?.sequence).toBe(firstOn(shop.clock.now()) + 1)
    },
  )

  it("sends no request if one of the caller's items cannot be marshalled", async () => {
    const shop = await openShop(dynamo, { kind: 'documentClient' })
    const call = shop.outbox.transact({ writes: [shop.newOrder('a', { nested: { gone: undefined } })] })
    await expect(call).rejects.toMatchObject({ code: 'INVALID_TRANSACTION', details: { path: 'writes[0]' } })
    expect(shop.faults.calls).toEqual([])
  })
})
