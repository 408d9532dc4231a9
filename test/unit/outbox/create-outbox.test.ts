import type { AttributeValue, TransactGetItem, TransactWriteItem } from '@aws-sdk/client-dynamodb'
import * as v from 'valibot'
import { describe, expect, it } from 'vitest'
import { defineEvent } from '../../../src/event/define-event.ts'
import type { NewEvent } from '../../../src/event/event.ts'
import { createOutbox, type OutboxOptions } from '../../../src/outbox/create-outbox.ts'
import type { OnExisting } from '../../../src/transaction/commit.ts'
import { numberingAfter } from '../../../src/transaction/number-events.ts'
import { MAX_TRIES } from '../../../src/transaction/send/commit-transaction.ts'
import { testClock } from '../../support/clock.ts'
import { awsError, networkError, throwError, transactionCanceled } from '../../support/faults/faults.ts'
import { proves } from '../../support/project/cases.ts'

type Item = Record<string, AttributeValue>

const TRACE = '00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01'
const event = { source: 'shop', type: 't', key: 'k', data: 1 }
const auto = { source: 'shop', type: 't', group: 'g', sequence: 'auto' as const, data: 1 }
const write = { Put: { TableName: 'orders', Item: { id: { S: 'a' } } } }

type Script = Partial<OutboxOptions> & {
  /** The errors that successive transactions throw. Once these are used up, transactions succeed. */
  readonly answers?: readonly (Error | ((rows: readonly Item[]) => Error))[]
  /** The items that successive queries return. Once these are used up, queries return no items. */
  readonly pages?: readonly (readonly object[])[]
  /** Returns the item that the outbox finds when it reads back a row that it tried to write. Default: no item. */
  readonly found?: (row: Item) => Item | undefined
}

/** Creates an outbox on a fake DynamoDB client with scripted responses. */
function open({ answers = [], pages = [], found = () => undefined, ...options }: Script = {}) {
  const clock = testClock()
  const [answersLeft, pagesLeft] = [[...answers], [...pages]]
  const sent: Item[][] = []
  let queries = 0
  const client = {
    config: { region: async () => 'eu-west-1' },
    send: async ({ input }: { input: { TransactItems?: (TransactWriteItem & TransactGetItem)[] } }) => {
      if (input.TransactItems === undefined) {
        queries++
        return { Items: pagesLeft.shift() ?? [] }
      }
      if (input.TransactItems[0]?.Get !== undefined) {
        const rowAt = (key: Item | undefined) => sent.at(-1)?.find(({ pk }) => pk?.S === key?.['pk']?.S)
        const rows = input.TransactItems.map(({ Get }) => rowAt(Get?.Key))
        return { Responses: rows.map((row) => ({ Item: row && found(row) })) }
      }
      const rows = input.TransactItems.flatMap(({ Put }) => (Put?.TableName === 'outbox' ? [Put.Item ?? {}] : []))
      sent.push(rows)
      const answer = answersLeft.shift()
      if (answer !== undefined) throw typeof answer === 'function' ? answer(rows) : answer
      return {}
    },
  }
  const outbox = createOutbox({ client: client as never, tableName: 'outbox', clock, ...options } as never)
  /** Writes the events, and returns their stored bodies as parsed JSON. */
  const stored = async (...events: readonly NewEvent[]) => {
    await outbox.transact({ events })
    return sent.at(-1)?.map(({ body }) => JSON.parse(body?.S ?? '')) ?? []
  }
  return { outbox, clock, sent, stored, queries: () => queries }
}

describe('createOutbox', () => {
  const client = { send: () => {}, config: {} }
  it.each([
    ['an empty `tableName`', { tableName: '' }, 'tableName must be the name of the outbox table.'],
    [
      'an empty `region`',
      { region: '' },
      "region must be the name of a Region. Leave it out to use the client's Region.",
    ],
    ['an unknown `delivery` mode', { delivery: 'push' }, 'delivery must be "relay" or "worker".'],
    [
      '`client` and `documentClient` together',
      { documentClient: client },
      'client, documentClient must not both be given.',
    ],
    ['a `client` that is not a DynamoDB client', { client: {} }, 'client must be a client of DynamoDB'],
    [
      'an unknown option',
      { table: 'x' },
      'createOutbox: "table" is not an option; allowed are client, documentClient, tableName, region,',
    ],
  ])('rejects %s', (_, options, message) => {
    expect(() => createOutbox({ client, tableName: 'outbox', ...options } as never)).toThrow(
      expect.objectContaining({ code: 'INVALID_SETTING', message: expect.stringContaining(message) }),
    )
  })
})

describe('outbox.transact', () => {
  it.each([
    ['a `writes` option that is not an array', { writes: {} }, 'writes must be an array of actions.'],
    ['an `events` option that is not an array', { events: event }, 'events must be an array of events.'],
    ['an unknown `onExisting` value', { onExisting: 'skip' }, 'onExisting must be "cancel" or "commit".'],
    ['an unknown option', { event }, 'transact: "event" is not an option; allowed are writes,'],
  ])('rejects %s', async (_, options, message) => {
    await expect(open().outbox.transact({ events: [event], ...options } as never)).rejects.toMatchObject({
      code: 'INVALID_SETTING',
      message: expect.stringContaining(message),
    })
  })

  it('throws a descriptive error if an item contains a Date', async () => {
    const documentClient = { send: () => {}, config: {} } as never
    const put = { Put: { TableName: 'orders', Item: { id: 'a', at: new Date(0) } } }
    const call = createOutbox({ documentClient, tableName: 'outbox' }).transact({ writes: [put] })
    await expect(call).rejects.toThrow('writes[0] is wrong. DynamoDB cannot store a Date. Use text or')
  })

  const FAILED = 'ConditionalCheckFailed'
  const reasons = (...CancellationReasons: readonly object[]) =>
    awsError('TransactionCanceledException', { CancellationReasons })
  const always = (error: Error) => Array<Error>(MAX_TRIES.busy).fill(error)

  it.each<[what: string, answer: Error, code: string, message: string, details: object]>([
    [
      'INVALID_TRANSACTION after a ValidationException',
      awsError('ValidationException'),
      'INVALID_TRANSACTION',
      'DynamoDB refused the transaction (ValidationException). Nothing was written. For the reason, see error.cause.',
      { reason: 'ValidationException' },
    ],
    [
      'INVALID_TRANSACTION without quoting a validation message that may contain item data',
      reasons({ Code: 'ValidationError', Message: 'secret' }, { Code: 'None' }),
      'INVALID_TRANSACTION',
      'DynamoDB refused writes[0] (ValidationError). Nothing was written. For the reason, see error.cause.CancellationReasons[0].Message.',
      { reason: 'ValidationError', index: 0 },
    ],
    [
      "INVALID_TRANSACTION with DynamoDB's explanation if an item lacks its key",
      reasons({ Code: 'ValidationError', Message: 'x: Missing the key id in the item' }, { Code: 'None' }),
      'INVALID_TRANSACTION',
      'DynamoDB refused writes[0] (ValidationError). Nothing was written. DynamoDB says: "Missing the key id in the item". Use exactly the key attributes of the table, with their types.',
      { reason: 'ValidationError', index: 0 },
    ],
    [
      "INVALID_TRANSACTION with DynamoDB's explanation if a library has wrapped its error",
      new Error('failed', {
        cause: reasons({ Code: 'ValidationError', Message: 'Type mismatch for attribute to update' }, { Code: 'None' }),
      }),
      'INVALID_TRANSACTION',
      'DynamoDB refused writes[0] (ValidationError). Nothing was written. DynamoDB says: "Type mismatch for attribute to update". Check the types of the stored attribute and of your value.',
      { reason: 'ValidationError', index: 0 },
    ],
    [
      'INVALID_TRANSACTION without naming a property that a wrapped error lacks',
      new Error('failed', { cause: reasons({ Code: 'ValidationError', Message: 'secret' }, { Code: 'None' }) }),
      'INVALID_TRANSACTION',
      'DynamoDB refused writes[0] (ValidationError). Nothing was written. For the reason, see error.cause.',
      { reason: 'ValidationError', index: 0 },
    ],
    [
      'INVALID_TRANSACTION naming the event that DynamoDB rejected',
      transactionCanceled('None', 'ValidationError'),
      'INVALID_TRANSACTION',
      'DynamoDB refused events[0] (ValidationError). Nothing was written. For the reason, see error.cause.CancellationReasons[1].Message.',
      { reason: 'ValidationError', index: 1 },
    ],
    [
      "CONDITION_FAILED with the existing item if a write's condition fails",
      reasons({ Code: FAILED, Item: { id: { S: 'a' } } }, { Code: 'None' }),
      'CONDITION_FAILED',
      'The condition of writes[0] failed. Nothing was written. Read the item again, and decide again.',
      { index: 0, reason: FAILED, item: { id: { S: 'a' } } },
    ],
    [
      'TRANSACTION_BUSY if every retry gets a TransactionConflict',
      transactionCanceled('TransactionConflict', 'None'),
      'TRANSACTION_BUSY',
      'Nothing was written. After all retries, DynamoDB still reports TransactionConflict. Call again.',
      { reason: 'TransactionConflict' },
    ],
    [
      'UNAVAILABLE if IAM denies the transaction',
      awsError('AccessDeniedException'),
      'UNAVAILABLE',
      'Nothing was written. AWS denied access to one of the tables orders, outbox. Add the missing permission: error.cause.message names it.',
      { reason: 'AccessDeniedException' },
    ],
    [
      'OUTCOME_UNKNOWN if DynamoDB never responds',
      networkError(),
      'OUTCOME_UNKNOWN',
      'DynamoDB did not answer. It is not known whether the transaction was written. If an event of the call has a key, call again: nothing is written twice. Otherwise, read your data first.',
      {},
    ],
  ])('throws %s', async (_, cause, code, message, details) => {
    const call = open({ answers: always(cause) }).outbox.transact({ writes: [write], events: [event] })
    const error: unknown = await call.catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code, message, cause })
    expect((error as { details: object }).details).toEqual(details)
  })

  const another = (row: Item) => ({ ...row, id: { S: 'another' } })
  const unanswered = always(networkError())
  const [conflict, unknown] = [{ code: 'EVENT_CONFLICT' }, { code: 'OUTCOME_UNKNOWN' }]
  it.each<[what: string, found: Script['found'], outcome: object, OnExisting?]>([
    ['a success if it finds its own event in the outbox table', (row) => row, { duplicate: false }],
    [
      'a duplicate if another call wrote the same event',
      another,
      { duplicate: true, events: [{ id: 'another', inserted: false }] },
    ],
    [
      'TRANSACTION_BUSY if it finds a duplicate event and `onExisting` is "commit"',
      another,
      { code: 'TRANSACTION_BUSY' },
      'commit',
    ],
    [
      'EVENT_CONFLICT if a different event has the same key',
      (row) => ({ ...another(row), hash: { S: 'another' } }),
      conflict,
    ],
    ['OUTCOME_UNKNOWN if it cannot read the outbox table', () => throwError(), unknown],
  ])('treats a lost response as %s', async (_, found = () => undefined, outcome, onExisting = 'cancel') => {
    for (const answers of [unanswered, [awsError('IdempotentParameterMismatchException')]]) {
      const call = open({ answers, found }).outbox.transact({ events: [event], onExisting })
      expect(await call.catch((error: unknown) => error)).toMatchObject(outcome)
    }
  })

  it('retries without the already stored events if onExisting is "commit"', async () => {
    const isStored = (key: string) => (rows: readonly Item[]) =>
      reasons(
        ...rows.map((row) =>
          row['pk']?.S === `K#shop/${key}` ? { Code: FAILED, Item: another(row) } : { Code: 'None' },
        ),
      )
    const { outbox, sent } = open({ answers: [isStored('a'), isStored('c')] })
    const events = ['a', 'b', 'c', 'd', 'b'].map((key) => ({ ...event, key }))
    const result = await outbox.transact({ events, onExisting: 'commit' })
    expect(result.events.map(({ inserted }) => inserted)).toEqual([false, true, false, true, false])
    expect(sent.map((rows) => rows.map(({ pk }) => pk?.S?.at(-1)).join(''))).toEqual(['abcd', 'bcd', 'bd'])
  })

  it.each([
    ['keeps the sequence number if an earlier request may have been applied', [networkError()], 1],
    ['picks a new sequence number if nothing was written', [], 2],
  ])('retries after a TransactionConflict, and %s', async (_, before, numbers) => {
    const pages = [[], [{ sk: { S: '0099999999999999' } }]]
    const { outbox, sent } = open({ answers: [...before, transactionCanceled('TransactionConflict')], pages })
    await outbox.transact({ events: [auto] })
    expect(new Set(sent.map(([row]) => row?.['sk']?.S)).size).toBe(numbers)
  })

  it.each([
    [
      'OUTCOME_UNKNOWN if it loses a response and then cannot look up why a condition failed',
      [networkError()],
      'OUTCOME_UNKNOWN',
    ],
    ['UNAVAILABLE if it cannot look up why a condition failed', [], 'UNAVAILABLE'],
  ])('throws %s', async (_, before, code) => {
    const found = (): never => {
      throw awsError('AccessDeniedException')
    }
    const { outbox } = open({ answers: [...before, transactionCanceled(FAILED)], found })
    await expect(outbox.transact({ events: [event] })).rejects.toMatchObject({ code })
  })

  it('stops retrying after two minutes, even with a later `deadline`', async () => {
    const { outbox, clock } = open({ answers: Array(1000).fill(transactionCanceled('TransactionConflict')) })
    const begun = clock.now()
    const outcome = await outbox.commit({
      writes: [],
      events: [event],
      onExisting: 'cancel',
      deadline: begun + 600_000,
    })
    expect(outcome.status).toEqual('busy')
    expect(Math.ceil((clock.now() - begun) / 1000)).toEqual(120)
  })

  it('uses separate exponential backoffs for throttling and for lost responses', async () => {
    const pauses = async (...answers: readonly Error[]) => {
      const { outbox, clock } = open({ answers })
      await expect(outbox.transact({ writes: [write] })).rejects.toThrow()
      return clock.sleeps
    }
    const conflicts = await pauses(...always(awsError('ThrottlingException')))
    expect(conflicts).toHaveLength(MAX_TRIES.busy - 1)
    expect(conflicts.slice(0, 8)).toEqual([5, 10, 20, 40, 80, 160, 250, 250])
    const pausesUnanswered = [175, 350, 700, 1400, 1750, 1750, 1750]
    expect(await pauses(...unanswered)).toEqual(pausesUnanswered)
    const lost = Array<Error>(MAX_TRIES.unanswered - 1).fill(networkError())
    expect(await pauses(...lost, awsError('ThrottlingException'), networkError())).toEqual([...pausesUnanswered, 5])
  })
})

describe('events in a transaction', () => {
  it('may share an idempotency key only if their content is identical', proves('two-actions-one-item'), async () => {
    const { outbox, sent } = open()
    const twins = [
      { ...event, data: { x: 1, y: 2 } },
      { ...event, data: { y: 2, x: 1 } },
    ]
    expect((await outbox.transact({ events: twins })).events.map(({ inserted }) => inserted)).toEqual([true, false])
    for (const other of [{ data: 2 }, { type: 'other' }, { group: 'g' }])
      await expect(outbox.transact({ events: [event, { ...event, ...other }] })).rejects.toMatchObject({
        code: 'EVENT_CONFLICT',
      })
    expect(sent).toHaveLength(1)
  })

  it('must not mix explicit and automatic sequence numbers within a group', async () => {
    const given = { ...auto, sequence: 1 }
    const other = { ...auto, group: 'h' }
    for (const mixed of [
      [auto, given],
      [other, given, auto],
    ])
      await expect(open().outbox.transact({ events: mixed })).rejects.toMatchObject({
        code: 'INVALID_EVENT',
        message:
          'events must not mix "auto" and given numbers in one group. Number them all like the earlier events of the group.',
      })
    expect(await open().stored(given, { ...given, sequence: 2 }, other, { ...auto, source: 'store' })).toHaveLength(4)
  })

  it('get the current W3C traceparent as a header, unless they set their own', async () => {
    const traces = async (traceparent: unknown) => {
      const own = { ...event, key: 'own', headers: { traceparent: 'mine' } }
      const stored = await open({ traceparent: () => traceparent as string }).stored(event, own)
      return stored.map((body) => body.traceparent)
    }
    for (const good of [TRACE, `${TRACE}-of-a-later-version`]) expect(await traces(good)).toEqual([good, 'mine'])
    for (const odd of [undefined, 'x', ` ${TRACE}`, TRACE.slice(0, -1), `${TRACE}\n`, TRACE.toUpperCase(), 7])
      expect(await traces(odd)).toEqual([undefined, 'mine'])
  })

  it('are validated against their schema after JSON serialization', async () => {
    const Placed = defineEvent({ type: 't', schema: v.object({ at: v.pipe(v.string(), v.isoTimestamp()) }) })
    const placed = (at: unknown) =>
      Placed.create({ source: 'shop', key: `${at}`.length.toString(), data: { at } as never })
    const [body] = await open().stored(placed(new Date(0)))
    expect(body.data).toEqual({ at: '1970-01-01T00:00:00.000Z' })
    await expect(open().outbox.transact({ events: [event, placed('secret')] })).rejects.toMatchObject({
      code: 'INVALID_EVENT',
      details: { path: 'events[1].data.at' },
      message: 'events[1].data.at does not fit the schema of its type. For the reasons, see error.issues.',
      issues: [expect.objectContaining({ expected: null, received: '"secret"' })],
    })
    const odd = open().outbox.transact({ events: [{ ...event, data: { total: 1n } }] })
    await expect(odd).rejects.toMatchObject({ code: 'INVALID_EVENT', details: { path: 'events[0].data.total' } })
  })
})

describe('automatic sequence numbers in a group', () => {
  const midnight = Date.UTC(2026, 10, 30)
  const firstToday = 20_787 * 1e9 + 1
  const firstYesterday = firstToday - 1e9
  const row = (sequence: number) => ({ sk: { S: String(sequence).padStart(16, '0') } })
  const foreign = { sk: { S: '9x' } }
  const numbersOf = async (pages: readonly (readonly object[])[], ...events: readonly NewEvent[]) =>
    (await open({ pages }).outbox.transact({ events })).events.map(({ sequence }) => sequence)

  it("continue from the group's highest stored number", async () => {
    const other = { ...auto, group: 'h' }
    const { outbox, sent } = open({ pages: [[row(9e15)], [row(8e15)]] })
    const { events } = await outbox.transact({ events: [auto, other, event, auto] })
    expect(events.map(({ sequence }) => sequence)).toEqual([9e15 + 1, 8e15 + 1, undefined, 9e15 + 2])
    expect(sent[0]?.map(({ prev }) => prev?.N)).toEqual([
      '9000000000000000',
      '8000000000000000',
      undefined,
      '9000000000000001',
    ])
  })

  it("ignore a few unrelated items in the group's partition", async () => {
    expect(await numbersOf([[foreign], [foreign, foreign], [{}, row(9e15)]], auto)).toEqual([9e15 + 1])
    const { outbox, queries } = open({ pages: Array(30).fill([foreign]) })
    await expect(outbox.transact({ events: [auto] })).rejects.toMatchObject({
      code: 'UNAVAILABLE',
      message: expect.stringContaining('in the table outbox: more than 1900 rows of another program'),
    })
    expect(queries()).toBe(20)
  })

  it('cannot exceed Number.MAX_SAFE_INTEGER', async () => {
    await expect(numbersOf([[row(Number.MAX_SAFE_INTEGER)]], auto)).rejects.toThrow(
      'events cannot be numbered: the group has reached the highest number, 9007199254740991. Use another group.',
    )
  })

  it('are rejected if the group already has explicit sequence numbers', async () => {
    await expect(numbersOf([[row(41)]], auto)).rejects.toMatchObject({
      code: 'INVALID_EVENT',
      message: expect.stringContaining('numbers of your own'),
    })
  })

  it.each<[string, highest: number | undefined, now: number, next: number, others: number[]]>([
    ["start at a number derived from today's date if the group is new", undefined, midnight + 300_000, firstToday, []],
    [
      "continue from the group's highest number if that was assigned today",
      firstToday + 7,
      midnight + 300_000,
      firstToday + 8,
      [],
    ],
    ["jump to the new day's number range after midnight", firstYesterday + 57, midnight + 300_000, firstToday, []],
    ["never decrease, even if an earlier producer's clock was ahead", firstToday + 7, midnight - 1, firstToday + 8, []],
    [
      "are checked for a concurrent write in yesterday's number range just after midnight",
      firstYesterday + 57,
      midnight,
      firstToday,
      [firstYesterday + 58],
    ],
    [
      "are checked for a concurrent write in tomorrow's number range just before midnight",
      firstYesterday + 57,
      midnight - 300_000,
      firstYesterday + 58,
      [firstToday],
    ],
  ])('%s', (_, highest, now, next, others) => {
    expect(numberingAfter(highest, now)).toEqual({ next, highest: highest ?? 0, others })
  })
})
