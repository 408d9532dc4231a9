/** Each test causes a message, does what it says, repeats that as a retry would, and checks the data. */
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { type HandleFunction, on } from '../../../src/consumer/index.ts'
import { createOutbox, type DocumentWrite, type NewEvent } from '../../../src/index.ts'
import { redrive } from '../../../src/ops/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { testClock } from '../../support/clock.ts'
import { HOUR } from '../../support/durations.ts'
import { addFaults, networkError } from '../../support/faults/faults.ts'
import { HANG_MS } from '../../support/hang.ts'

const ACCOUNTS = Array.from({ length: 150 }, (_, n) => `account-${n}`)
const CREDITED_ONCE = Object.fromEntries(ACCOUNTS.map((id) => [id, 100]))

const event = (fields: Partial<NewEvent> = {}): NewEvent => ({ source: 'bank', type: 'credited', data: {}, ...fields })

async function openBank({ alwaysRetry = false } = {}) {
  const aws = await startLocalAws({ tables: { accounts: ['id'] }, alwaysRetry })
  onTestFinished(async () => {
    vi.unstubAllEnvs()
    await aws.stop()
  })
  for (const [name, value] of Object.entries(aws.env)) vi.stubEnv(name, value)

  const TableName = aws.env.ACCOUNTS_TABLE
  const db = DynamoDBDocument.from(new DynamoDBClient())
  const items = async () => (await db.scan({ TableName, ConsistentRead: true })).Items ?? []
  const balances = async () => Object.fromEntries((await items()).map(({ id, cents }) => [id, cents]))
  const credit = (id: string): DocumentWrite => ({
    Update: { TableName, Key: { id }, UpdateExpression: 'ADD cents :n', ExpressionAttributeValues: { ':n': 100 } },
  })

  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  const received: unknown[] = []
  const record = on('credited', 'record', ({ data }) => void received.push(data))
  const consume = (handle: HandleFunction = () => {}) =>
    aws.deliverTo({ name: 'bank', handlers: [record, on('asked', 'act', handle, { emits: ['credited'] })], logger })

  return { aws, outbox: createOutbox(), TableName, items, balances, credit, logger, received, record, consume }
}

describe('a producer that follows the advice', () => {
  it('applies each write once if only some of its events were stored', async () => {
    const { aws, outbox, credit, balances } = await openBank()
    const pay = (...ids: string[]) =>
      outbox.transact({ writes: ids.map(credit), events: ids.map((key) => event({ key })) })
    await pay('a')
    await expect(pay('a', 'b')).rejects.toThrow('use one `transact` for each, with its own write and the same key')

    for (const id of ['a', 'b', 'a', 'b']) await pay(id)

    expect(await balances()).toEqual({ a: 100, b: 100 })
    expect(await aws.events()).toHaveLength(2)
  })

  it('applies each part of a split transaction once', async () => {
    const { outbox, credit, balances } = await openBank()
    const pay = (key: string, ids: string[]) => outbox.transact({ writes: ids.map(credit), events: [event({ key })] })
    await expect(pay('run', ACCOUNTS)).rejects.toThrow('an event with its own key, and the same items in a retry')

    // The first run crashes after its first part, and two retries follow.
    for (const from of [0, 0, 75, 0, 75]) await pay(`run/${from}`, ACCOUNTS.slice(from, from + 75))

    expect(await balances()).toEqual(CREDITED_ONCE)
  })

  it.each([
    ['cancel', /written\. If an event of the call has a key, call again: nothing is written twice/, 100],
    ['commit', /written\. Read your data first\. .* another call applies all your writes again\.$/, 200],
  ] as const)('knows what a retry does after a lost response, with onExisting: %s', async (onExisting, says, cents) => {
    const { outbox, credit, balances } = await openBank()
    const documentClient = DynamoDBDocument.from(new DynamoDBClient())
    const faults = addFaults(documentClient)
    faults.next('TransactWriteItemsCommand', { after: networkError() })
    faults.always('TransactWriteItemsCommand', { before: networkError() })
    faults.always('TransactGetItemsCommand', { before: networkError() })
    const deposit = { writes: [credit('a')], events: [event({ key: 'deposit' })], onExisting }

    await expect(createOutbox({ documentClient, clock: testClock() }).transact(deposit)).rejects.toThrow(says)
    expect(await balances()).toEqual({ a: 100 })

    await outbox.transact(deposit)
    expect(await balances()).toEqual({ a: cents })
  })

  it('uses the next sequence number for a new change, but not for a retry', async () => {
    const { aws, outbox, credit, balances } = await openBank()
    const pay = (id: string, sequence: number) =>
      outbox.transact({ writes: [credit(id)], events: [event({ group: 'g', sequence, data: id })] })
    await pay('a', 1)

    for (const id of ['a', 'b', 'b']) {
      await expect(pay(id, 1)).rejects.toThrow('read your data first. Use the next number only if')
      if (!(id in (await balances()))) await pay(id, 2)
    }

    expect(await balances()).toEqual({ a: 100, b: 100 })
    expect(await aws.events()).toHaveLength(2)
  })

  it.each(['auto', 'own'])('keeps the order of a group with %s numbers', async (kind) => {
    const { aws, outbox, consume, received } = await openBank()
    const auto = (n: number) => event({ group: 'g', key: `k${n}`, data: n })
    const own = (n: number) => ({ ...auto(n), sequence: n })
    const likeEarlier = kind === 'auto' ? auto : own
    await outbox.transact({ events: [likeEarlier(1)] })
    await expect(outbox.transact({ events: [own(2), auto(3)] })).rejects.toThrow('like the earlier events')

    const events = [2, 3].map(likeEarlier)
    await outbox.transact({ events })
    await outbox.transact({ events })
    await consume()
    await aws.idle()

    expect(received).toEqual([1, 2, 3])
  })

  it('keeps all digits of a bigint, and the content of a value without own properties', async () => {
    const { aws, outbox, TableName, items } = await openBank()
    const save = (link: unknown, data: unknown) =>
      outbox.transact({
        writes: [{ Put: { TableName, Item: { id: 'a', link } } }],
        events: [event({ key: 'a', data })],
      })
    const link = new URL('https://example.org/a')
    const number = 1234567890123456789n
    await expect(save(link, number)).rejects.toThrow('Use text, such as String(value).')
    await expect(save(link, String(number))).rejects.toThrow('a URL. Convert it to text')

    await save(String(link), String(number))
    await save(String(link), String(number))

    expect(await items()).toEqual([{ id: 'a', link: 'https://example.org/a' }])
    expect(await aws.events()).toMatchObject([{ data: '1234567890123456789' }])
  })

  it('writes to the local outbox, and to its own where OUTBOX_TABLE is not set', async () => {
    const { aws, credit, balances, consume, received } = await openBank()
    const pay = (tableName: string, key: string) =>
      createOutbox({ tableName }).transact({ writes: [credit(key)], events: [event({ key, data: key })] })
    const payAsAdvised = (name: string, key: string) => pay(process.env['OUTBOX_TABLE'] ?? name, key)
    await consume()
    await expect(pay('deployed', 'a')).rejects.toThrow('set `tableName: process.env.OUTBOX_TABLE ?? <name>`')

    for (const key of ['a', 'a']) await payAsAdvised('deployed', key)
    vi.stubEnv('OUTBOX_TABLE', undefined)
    for (const key of ['a', 'b']) await payAsAdvised(aws.outboxTable, key)
    await aws.idle()

    expect(await balances()).toEqual({ a: 100, b: 100 })
    expect(received.toSorted()).toEqual(['a', 'b'])
  })

  it('moves and cancels deadlines that were scheduled under a key', async () => {
    const { aws, outbox, credit, balances, consume, received } = await openBank()
    const start = Date.now()
    const due = (key: string, hours: number) => event({ key, data: hours, deliverAt: start + hours * HOUR })
    const oldKey = (key: string) => ({ source: 'bank', key })
    await consume()
    await outbox.transact({ events: [due('a', 1), due('b', 1), due('c', 1)] })
    await expect(outbox.transact({ cancels: [oldKey('a')], events: [due('a', 2)] })).rejects.toThrow(
      'Keep the cancel, and give the event a `timer` name and a new `key` for each move',
    )

    const move = (timer: string, hours: number) =>
      outbox.transact({
        writes: [credit(timer)],
        cancels: [oldKey(timer)],
        events: [{ ...due(`${timer}/${hours}`, hours), timer }],
      })
    for (const hours of [2, 3, 2]) await move('a', hours)
    await move('b', 2)
    for (const timer of ['b', 'c', 'b']) await outbox.transact({ cancels: [oldKey(timer), { source: 'bank', timer }] })
    await aws.advanceTime(4 * HOUR)

    expect(received).toEqual([3])
    expect(await balances()).toEqual({ a: 200, b: 100 })
  })
})

describe('a handler that follows the advice', () => {
  const asked = { events: [event({ type: 'asked' })] }

  it.each([
    ['a later time', 2],
    ['now', 0],
  ])('moves a deadline to %s, and the old one does not fire', async (_, hours) => {
    const { aws, outbox, consume, logger, received } = await openBank({ alwaysRetry: true })
    const deliverAt = Date.now() + hours * HOUR
    const handle = vi.fn<HandleFunction>((_, ctx) =>
      ctx.commit([], { events: [event({ key: 'a', data: 'old', ...(hours > 0 && { deliverAt }) })] }),
    )
    await consume(handle)
    await outbox.transact({ events: [event({ key: 'a', data: 'old', deliverAt: Date.now() + HOUR })] })
    await outbox.transact(asked)
    await aws.idle()
    expect(logger.warn).toHaveBeenCalledWith(expect.stringContaining('cancel the old key'), expect.anything())

    const events = [event({ timer: 'a', data: 'new', deliverAt })]
    handle.mockImplementation((_, ctx) => ctx.commit([], { events, cancels: [{ source: 'bank', key: 'a' }] }))
    await outbox.transact(asked)
    await aws.advanceTime(3 * HOUR)

    expect(new Set(received)).toEqual(new Set(['new']))
  })

  it('repeats its own event with a timer, although the old key was already delivered', async () => {
    const { aws, outbox, credit, balances, logger } = await openBank()
    const start = Date.now()
    const due = (hours: number) => event({ data: hours, deliverAt: start + hours * HOUR })
    const handle = vi.fn<HandleFunction>((_, ctx) => ctx.commit([], { events: [{ ...due(2), data: 1, key: 'a' }] }))
    await aws.deliverTo({ name: 'bank', handlers: [on('credited', 'repeat', handle, { emits: ['credited'] })], logger })
    await outbox.transact({
      events: [
        { ...due(1), key: 'a' },
        { ...due(3), key: 'b' },
      ],
    })
    await aws.advanceTime(2 * HOUR)
    await expect(handle.mock.results[0]?.value).rejects.toThrow(/the event being handled.*`timer`/)

    const cancels = [{ source: 'bank', key: 'b' }]
    handle.mockImplementation(({ data }, ctx) =>
      ctx.commit([credit(`hour-${data}`)], { events: [{ ...due(Number(data) + 1), timer: 'b' }], cancels }),
    )
    await aws.advanceTime(3.5 * HOUR)

    expect(await balances()).toEqual({ 'hour-3': 100, 'hour-4': 100, 'hour-5': 100 })
  })

  it('charges under one idempotency key, although it commits in pages', async () => {
    const { aws, outbox, consume, credit, balances } = await openBank()
    const charges: string[] = []
    const inPages = vi.fn<HandleFunction>((_, ctx) => {
      if (ctx.cursor !== undefined) return ctx.commit(ACCOUNTS.slice(75).map(credit))
      charges.push(ctx.idempotencyKey)
      return ctx.commit(ACCOUNTS.slice(0, 75).map(credit), { next: 75 })
    })
    inPages.mockImplementationOnce((_, ctx) => {
      charges.push(ctx.idempotencyKey)
      return ctx.commit(ACCOUNTS.map(credit))
    })

    await consume(inPages)
    await outbox.transact(asked)
    await aws.idle()
    await redrive(aws.system(), { select: { all: true }, by: 'ann' })
    await aws.advanceTime(HOUR)

    await expect(inPages.mock.results[0]?.value).rejects.toThrow('a one-time call only if ctx.cursor is undefined')
    expect(charges).toEqual([charges[0], charges[0]])
    expect(await balances()).toEqual(CREDITED_ONCE)
  })

  it('retries its email and writes once, with ctx.commit as its last step', async () => {
    const { aws, outbox, consume, credit, balances, received } = await openBank()
    const handle = vi.fn<HandleFunction>(() =>
      outbox.transact({ writes: [credit('a')], events: [event({ data: 'a' })] }),
    )
    await consume(handle)
    await outbox.transact(asked)
    await aws.idle()
    await expect(handle.mock.results[0]?.value).rejects.toThrow('Pass its items and events to `ctx.commit`')

    const sendEmail = vi.fn().mockRejectedValueOnce(new Error('Unavailable'))
    handle.mockImplementation(async (_, ctx) => {
      await sendEmail()
      await ctx.commit([credit('a')], { events: [event({ data: 'a' })] })
    })
    await redrive(aws.system(), { select: { all: true }, by: 'ann' })
    await aws.advanceTime(HOUR)

    expect(sendEmail).toHaveBeenCalledTimes(2)
    expect(await balances()).toEqual({ a: 100 })
    expect(received).toEqual(['a'])
  })

  it('has its follow-up event handled in an app with only workers', async () => {
    const { credit, balances, logger, record, received } = await openBank()
    const outbox = createOutbox({ delivery: 'worker' })
    const handle = vi.fn<HandleFunction>((_, ctx) => ctx.commit([credit('a')], { events: [event({ data: 'a' })] }))
    const workUntil = async (isDone: () => boolean, options = {}) => {
      const stop = new AbortController()
      const handlers = [record, on('asked', 'act', handle, { backoff: { firstSeconds: 1 } })]
      const running = runWorker({ name: 'bank', source: 'bank', handlers, logger, signal: stop.signal, ...options })
      await vi.waitUntil(isDone, HANG_MS).finally(() => stop.abort())
      await running
    }
    await outbox.transact(asked)
    await workUntil(() => handle.mock.calls.length > 0)
    await expect(handle.mock.results[0]?.value).rejects.toThrow("use `createOutbox({ delivery: 'worker' })`")

    await workUntil(() => received.length > 0, { outbox })

    expect(received).toEqual(['a'])
    expect(await balances()).toEqual({ a: 100 })
  })
})
