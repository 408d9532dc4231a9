import { TransactWriteItemsCommand, type TransactWriteItemsInput } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { MAX_TRIES } from '../../../src/transaction/send/commit-transaction.ts'
import { awsError, type Fault, networkError, transactionCanceled } from '../../support/faults/faults.ts'
import { proves } from '../../support/project/cases.ts'
import { startDynamo, type TestDynamo } from '../../support/services/dynamo.ts'
import { openShop, type Shop } from './orders-table.ts'

let dynamo: TestDynamo
let shop: Shop
beforeAll(async () => {
  dynamo = await startDynamo()
})
afterAll(() => dynamo.stop())
beforeEach(async () => {
  shop = await openShop(dynamo, { kind: 'client' })
})

const WRITE = 'TransactWriteItemsCommand'
const READ = 'TransactGetItemsCommand'
const event = { source: 'shop', type: 'order.placed', key: 'k', data: { a: 1 } }
const auto = { source: 'shop', type: 'order.placed', group: 'g', sequence: 'auto' as const, data: 1 }

const times = <Item>(count: number, item: Item): Item[] => Array(count).fill(item)
const refused = (name: string): Fault => ({ before: awsError(name) })
const canceled = (...codes: readonly string[]): Fault => ({ before: transactionCanceled(...codes) })
const otherWriter = (...events: (typeof auto | typeof event)[]): Fault => ({
  meanwhile: () => shop.other.transact({ events }),
})
/** Builds a TransactionCanceledException without `CancellationReasons`, which some frameworks strip. */
const canceledWithout = (message: string): Fault => ({
  before: Object.assign(new Error(message), { name: 'TransactionCanceledException' }),
})
const CONDITION_FAILED = canceled('ConditionalCheckFailed', 'None')
const DENIED = refused('AccessDeniedException')
const THROTTLED = refused('ThrottlingException')
const NEVER_ARRIVED: Fault = { before: networkError() }
const ANSWER_LOST: Fault = { after: networkError() }
const UNANSWERED = times(MAX_TRIES.unanswered, NEVER_ARRIVED)

const tokens = () => shop.faults.inputs(WRITE).map((input) => (input as TransactWriteItemsInput).ClientRequestToken)
const place = () => shop.outbox.transact({ writes: [shop.newOrder('a')], events: [event] })

/**
 * Returns a `send` function that loses the first `lost` responses. It uses a new ClientRequestToken each time, to
 * simulate the token expiring after ten minutes.
 */
function forgetfulSend(lost: number) {
  let tries = 0
  return async (input: unknown) => {
    const ClientRequestToken = shop.clock.id()
    await dynamo.client.send(
      new TransactWriteItemsCommand({ ...(input as TransactWriteItemsInput), ClientRequestToken }),
    )
    if (++tries <= lost) throw networkError()
  }
}

describe('`transact`', () => {
  it("does not use an event's id as its ClientRequestToken, because a consumer may use that id as its own token", async () => {
    const { events } = await place()
    expect(tokens()).toEqual([expect.not.stringMatching(events[0]?.id ?? '')])
  })

  it('passes no hash and no undefined attribute to a custom `send` for an event without a key', async () => {
    const documents = await openShop(dynamo, { kind: 'documentClient' })
    const sent: unknown[] = []
    const { key: _, ...unkeyed } = event
    await documents.outbox.transact({ events: [unkeyed], send: async (input: unknown) => void sent.push(input) })
    const { Item = {} } = (sent[0] as TransactWriteItemsInput).TransactItems?.[0]?.Put ?? {}
    expect(Object.keys(Item).sort().join(' ')).toBe('body created due id pk region shard sk type v')
  })

  const expired = refused('ExpiredTokenException')
  /** A throttling error after the SDK's own retries, one of which did apply the transaction. */
  const throttledLate = { after: awsError('ThrottlingException', { $metadata: { httpStatusCode: 400, attempts: 3 } }) }

  it.each<[title: string, faults: readonly Fault[], tokenCount?: number]>([
    ['if a response is lost', [ANSWER_LOST]],
    ['if the first attempt is applied and no attempt gets a response', [ANSWER_LOST, ...UNANSWERED.slice(1)]],
    ['if the first attempt is applied and its retry is rejected', [ANSWER_LOST, expired]],
    ["if a retry fails its condition because of the first attempt's write", [ANSWER_LOST, CONDITION_FAILED]],
    [
      'if an SDK retry was applied before DynamoDB began to throttle',
      [throttledLate, ...times(MAX_TRIES.busy - 1, THROTTLED)],
    ],
    [
      'if DynamoDB cancels one attempt and gives the reason only in the error message',
      [canceledWithout('[TransactionConflict]')],
      2,
    ],
  ])(
    'succeeds and stores its event exactly once %s',
    proves('stored-by-retry', 'cancelled-retried'),
    async (_, faults, tokenCount = 1) => {
      shop.faults.next(WRITE, ...faults)
      expect(await place()).toMatchObject({ duplicate: false, events: [{ inserted: true }] })
      expect(new Set(tokens()).size).toBe(tokenCount)
      expect(await shop.rows()).toHaveLength(1)
    },
  )

  it.each<[title: string, faults: readonly Fault[], reads?: Fault]>([
    ['no attempt gets a response, and its outbox row does not exist', UNANSWERED],
    ['no attempt gets a response, and the outbox cannot be read', UNANSWERED, DENIED],
    ['every attempt fails with InternalServerError', times(MAX_TRIES.unanswered, refused('InternalServerError'))],
    ['one attempt gets no response, and the retry is rejected', [NEVER_ARRIVED, expired]],
    [
      'a retry fails with IdempotentParameterMismatchException',
      [NEVER_ARRIVED, refused('IdempotentParameterMismatchException')],
    ],
    ['a retry fails its condition, and the outbox cannot be read', [ANSWER_LOST, CONDITION_FAILED], DENIED],
  ])('throws OUTCOME_UNKNOWN if %s', proves('commit-reported-as-error'), async (_, faults, reads) => {
    shop.faults.next(WRITE, ...faults)
    if (reads !== undefined) shop.faults.next(READ, reads)
    await expect(place()).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN', retryable: true })
  })

  it('looks for its outbox rows with one TransactGetItems call if every write attempt goes unanswered', async () => {
    shop.faults.next(WRITE, ...UNANSWERED)
    await expect(shop.outbox.transact({ events: [auto] })).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' })
    expect(shop.faults.inputs(READ)).toHaveLength(1)
    expect(shop.faults.inputs('QueryCommand')).toEqual([expect.objectContaining({ ConsistentRead: true, Limit: 1 })])
  })

  it(
    'does not mistake its own write for a duplicate after the ClientRequestToken expires',
    proves('token-expired'),
    async () => {
      const events = Array.from({ length: 20 }, (_, n) => ({ ...event, key: `k-${n}` }))
      for (const batch of [[event], [auto], [...events, auto]]) {
        const result = await shop.outbox.transact({ events: batch, send: forgetfulSend(1) })
        expect(result).toMatchObject({ duplicate: false, events: batch.map(() => ({ inserted: true })) })
      }
      expect(await shop.rows()).toHaveLength(23)
    },
  )

  it('throws EVENT_CONFLICT if a different event already has the same key', proves('token-expired'), async () => {
    await shop.other.transact({ events: [{ ...event, data: 'other' }] })
    const call = shop.outbox.transact({ events: [{ ...event, key: 'k-1' }, event], send: forgetfulSend(0) })
    await expect(call).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    expect(await shop.rows()).toHaveLength(1)
  })

  it('returns `duplicate` after unanswered requests if another producer has stored the same event', async () => {
    shop.faults.next(WRITE, ...UNANSWERED)
    shop.faults.next(READ, otherWriter(event))
    expect(await place()).toMatchObject({ duplicate: true })
    shop.faults.reset()
    shop.faults.next(WRITE, ...UNANSWERED)
    expect(await shop.outbox.transact({ events: [event] })).toMatchObject({ duplicate: true })
  })

  it('throws UNAVAILABLE, not OUTCOME_UNKNOWN, if its request is lost and another producer then takes its sequence number', async () => {
    shop.faults.next(WRITE, NEVER_ARRIVED, otherWriter(auto), DENIED)
    await expect(shop.outbox.transact({ events: [auto] })).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })

  it(
    'retries with the same ClientRequestToken after TransactionInProgressException',
    proves('transaction-in-progress'),
    async () => {
      shop.faults.next(WRITE, ...times(MAX_TRIES.unanswered - 1, refused('TransactionInProgressException')))
      expect(await place()).toMatchObject({ events: [{ inserted: true }] })
      expect(new Set(tokens()).size).toBe(1)
      expect(shop.clock.sleeps.reduce((sum, ms) => sum + ms, 0)).toBeGreaterThan(5000)
    },
  )
})

describe('a transaction that conflicts or is throttled', () => {
  it.each(['TransactionConflict', 'ThrottlingError', 'ProvisionedThroughputExceeded'])(
    'is retried with a new ClientRequestToken after DynamoDB cancels it with the reason %s',
    proves('cancelled-retried'),
    async (code) => {
      shop.faults.next(WRITE, ...times(3, canceled('None', code)))
      await place()
      expect(tokens()).toHaveLength(4)
      expect(new Set(tokens()).size).toBe(4)
      expect(shop.clock.sleeps).toEqual([5, 10, 20])
    },
  )

  const CONFLICT = canceled('None', 'TransactionConflict')
  const $metadata = { httpStatusCode: 400, attempts: 2 }
  const conflictAfterSdkRetry = {
    before: Object.assign(transactionCanceled('None', 'TransactionConflict'), { $metadata }),
  }
  const send = (input: unknown) => shop.client.send(new TransactWriteItemsCommand(input as TransactWriteItemsInput))

  it.each<[title: string, faults: readonly Fault[], options: object]>([
    ['an earlier response was lost', [ANSWER_LOST, CONFLICT, CONFLICT], {}],
    ['an earlier request is still in progress', [refused('TransactionInProgressException'), CONFLICT], {}],
    ['the SDK has retried the request', [conflictAfterSdkRetry, CONFLICT], {}],
    ['DynamoDB throttles the whole request instead of canceling the transaction', [THROTTLED], {}],
    ['the caller has passed a custom `send` function', [CONFLICT], { send }],
  ])('is retried with the same ClientRequestToken if %s', async (_, faults, options) => {
    shop.faults.next(WRITE, ...faults)
    await shop.outbox.transact({ writes: [shop.newOrder('a')], events: [event], ...options })
    expect(tokens()).toEqual(times(faults.length + 1, tokens()[0]))
  })

  it('keeps its ClientRequestToken if an SDK retry ends in a sequence number conflict', async () => {
    const CancellationReasons = [{ Code: 'ConditionalCheckFailed', Item: { call: { S: 'another call' } } }]
    shop.faults.next(WRITE, { before: Object.assign(transactionCanceled(), { CancellationReasons, $metadata }) })
    await shop.outbox.transact({ events: [auto] })
    expect(tokens()).toEqual(times(2, tokens()[0]))
  })

  it("is retried until the caller's `deadline`", async () => {
    shop.faults.always(WRITE, THROTTLED)
    const deadline = shop.clock.now() + 60_000
    const outcome = await shop.outbox.commit({ writes: [], events: [event], onExisting: 'cancel', deadline })
    expect(outcome).toMatchObject({ status: 'busy', reason: 'ThrottlingException' })
    expect(shop.clock.now()).toBeLessThan(deadline)
    expect(tokens().length).toBeGreaterThan(100)
  })

  it('is not retried into the next UTC day, when sequence numbers roll over', async () => {
    const now = shop.clock.now()
    shop.clock.advance(86_400_000 - (now % 86_400_000) - 360_000)
    await shop.other.transact({ events: [auto] })
    shop.faults.next(WRITE, THROTTLED)
    // Only a call that continues past midnight gets to the end of these.
    shop.faults.spare(WRITE, ...times(1999, THROTTLED), otherWriter(auto))
    const deadline = shop.clock.now() + 900_000
    const outcome = await shop.outbox.commit({ writes: [], events: [auto], onExisting: 'cancel', deadline })
    expect(outcome).toMatchObject({ status: 'busy', reason: 'ThrottlingException' })
  })
})

describe("when a caller's condition fails, `transact`", () => {
  it.each<[title: string, fault: Fault]>([
    ['does not mention the event', CONDITION_FAILED],
    ['has no CancellationReasons', canceledWithout('any reason')],
  ])(
    "returns `duplicate` if the event already exists, even if DynamoDB's error %s",
    proves('job-runs-again'),
    async (_, fault) => {
      await place()
      shop.faults.next(WRITE, fault)
      expect(await place()).toMatchObject({ duplicate: true })
    },
  )

  it('throws CONDITION_FAILED only after confirming that the event is not a duplicate', async () => {
    await shop.outbox.transact({ writes: [shop.newOrder('a')] })
    const details = { index: 0, item: { id: { S: 'a' } } }
    await expect(place()).rejects.toMatchObject({ code: 'CONDITION_FAILED', details })
    expect(shop.faults.inputs(READ)).toHaveLength(1)
    shop.faults.next(READ, DENIED)
    await expect(place()).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })
})

describe("when assigning a group's next sequence number, `transact`", () => {
  it(
    'retries with the next free number if another producer takes the same number first',
    proves('interleaved-in-group'),
    async () => {
      shop.faults.next(WRITE, otherWriter(auto, auto))
      const { events } = await shop.outbox.transact({ writes: [shop.newOrder('a')], events: [event, auto] })
      expect(new Set(tokens()).size).toBe(2)
      const [keyed, first, , mine] = (await shop.rows()).toSorted((a, b) =>
        String(a['sk']) < String(b['sk']) ? -1 : 1,
      )
      const sequence = Number(first?.['sk']) + 2
      expect(events[1]?.sequence).toBe(sequence)
      expect(JSON.parse(String(mine?.['body']))).toMatchObject({
        sequence: String(sequence).padStart(16, '0'),
        id: events[1]?.id,
      })
      expect(mine?.['created']).toEqual(keyed?.['created'])
    },
  )

  it('throws TRANSACTION_BUSY if other producers keep taking the number first', async () => {
    shop.faults.next(WRITE, ...times(MAX_TRIES.busy, otherWriter(auto)))
    await expect(shop.outbox.transact({ events: [auto] })).rejects.toMatchObject({ code: 'TRANSACTION_BUSY' })
  })

  it("throws UNAVAILABLE and writes nothing if the group's last number cannot be read", async () => {
    shop.faults.next('QueryCommand', DENIED)
    await expect(shop.outbox.transact({ events: [auto] })).rejects.toMatchObject({ code: 'UNAVAILABLE' })
    expect(tokens()).toEqual([])
  })

  it('still skips a duplicate event when it retries with a new number', async () => {
    await shop.other.transact({ events: [event] })
    shop.faults.next(WRITE, otherWriter(auto))
    const call = { writes: [shop.newOrder('a')], events: [event, auto], onExisting: 'commit' } as const
    expect((await shop.outbox.transact(call)).events.map(({ inserted }) => inserted)).toEqual([false, true])
    expect(await shop.order('a')).toBeDefined()
  })
})
