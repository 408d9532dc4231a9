import { describe, expect, it, vi } from 'vitest'
import type { Clock } from '../../../src/base/clock.ts'
import type { OutboxError } from '../../../src/base/errors.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { cancellationError } from '../../../src/testing/dynamodb/dynamo-writes.ts'
import { DAY } from '../../support/durations.ts'
import { refusal } from '../simulator/faults.ts'
import { REGION, START } from '../simulator/simulator.ts'
import { increment } from '../simulator/site.ts'
import { COMMITTERS, type CommitSite, DEADLINE_MS, followUp, openCommitSite, type Turn } from './commit-site.ts'

type Reason = { Code: string; Item?: unknown }
type Transaction = { TransactItems: unknown[]; ClientRequestToken: string }

const keyed = (count: number) => Array.from({ length: count }, (_, n) => followUp({ key: `mail-${n}` }))
const reasonsOf = (error: unknown) => (error as { CancellationReasons: Reason[] }).CancellationReasons

/**
 * Passes each transaction to `transact` after 40 ms, and answers other requests after 5 ms. Returns when each
 * transaction began. `onRead` is called for each transactional read, and may throw.
 */
function onTransaction(
  site: CommitSite,
  transact: (apply: () => unknown, input: Transaction) => Promise<unknown>,
  onRead = () => {},
) {
  const times: number[] = []
  site.wire.takeOver(async ({ clock }, { op, input, apply }) => {
    const isTransaction = op === 'TransactWriteItems'
    if (isTransaction) times.push(clock.now())
    await clock.sleep(isTransaction ? 40 : 5)
    if (op === 'TransactGetItems') onRead()
    return (isTransaction ? transact(apply, input as Transaction) : apply()) as never
  })
  return times
}

function denyRead(): never {
  throw refusal('denied', 'dynamo')
}

const TEN_SECONDS = { functionMs: 10_000, leaseSeconds: 10, onceLease: () => ({ leaseSeconds: 10 }) }

/** Cancels a transaction as `apply` does, with the reasons that `change` returns. */
const withReasons = (change: (reasons: Reason[]) => Reason[]) => async (apply: () => unknown) => {
  try {
    return await apply()
  } catch (error) {
    throw cancellationError(change(reasonsOf(error)) as never)
  }
}

const all = (reasons: Reason[]) => reasons
const onlyFirst = (reasons: Reason[]) => {
  const first = reasons.findIndex(({ Code }) => Code !== 'None')
  return reasons.map((reason, n) => (n === first ? reason : { Code: 'None' }))
}
const onlyLast = (reasons: Reason[]) => onlyFirst(reasons.toReversed()).toReversed()

describe.for(COMMITTERS)('a commit in %s', (runner) => {
  describe.for([
    ['duplicates', { events: keyed(90) }],
    ['cancels that come too late', { cancels: keyed(90).map(({ source, key = '' }) => ({ source, key })) }],
  ] as const)('finishes a page of 90 %s in ten seconds', ([, options]) => {
    it.for([
      { if: 'DynamoDB reports all failed conditions', report: all, workMs: 8500, requests: 2, reads: 0 },
      { if: 'it reports one at a time', report: onlyFirst, workMs: 8500, requests: 3, reads: 1 },
      { if: 'it reports one at a time, and denies reads', report: onlyFirst, workMs: 0, requests: 91, reads: 1 },
    ])('if $if', async ({ report, workMs, requests, reads }) => {
      const handle = async ({ commit }: Turn) => {
        await new Promise<void>((resolve) => site.scheduler.in(workMs, resolve))
        await commit([increment('count')], { ...options, next: 2 })
      }
      const site: CommitSite = openCommitSite(runner, handle, TEN_SECONDS)
      await site.produce(keyed(90))
      const onRead = vi.fn(requests > 3 ? denyRead : () => {})
      const times = onTransaction(site, withReasons(report), onRead)

      expect(await site.play()).toEqual({ state: 'handled', hasNextRun: true, violations: [] })
      expect(site.runs).toEqual([{ attempt: 1 }, { attempt: 1, cursor: 2 }])
      expect(site.effects).toEqual(['count'])
      // The last page has a transaction too.
      expect(times.length).toEqual(requests + 1)
      expect(onRead).toHaveBeenCalledTimes(reads)
    })
  })

  it.for([
    ['writes the new events', 1, { state: 'handled', written: 6 }],
    ['finds a key with other data', 2, { state: 'dead', written: 4 }],
  ] as const)('%s among duplicates that are reported one at a time', async ([, data, { state, written }]) => {
    const events = keyed(6)
    const site = openCommitSite(runner, ({ commit }) => commit([increment('count')], { events, next: 2 }))
    await site.produce([...events.slice(0, 3), followUp({ key: 'mail-4', data })])
    onTransaction(site, withReasons(onlyFirst))

    expect(await site.play()).toEqual({ state, hasNextRun: true, violations: [] })
    expect(site.runs[0]?.code).toEqual(state === 'dead' ? 'EVENT_CONFLICT' : undefined)
    expect(site.outbox.items().filter(({ type }) => type?.S === 'sent').length).toEqual(written)
  })

  it('reads no rows if it finds one duplicate, and then loses a sequence number', async () => {
    const events = [...keyed(2), followUp({ group: 'list' })]
    const site = openCommitSite(runner, ({ commit }) => commit([], { events }))
    await site.produce(keyed(1))
    const onRead = vi.fn()
    const transact = async (apply: () => unknown, { TransactItems }: Transaction) => {
      const { Put } = TransactItems[2] as { Put: { Item: Record<string, never> } }
      if (times.length === 2) site.outbox.put({ ...Put.Item, id: { S: 'of another producer' } })
      return apply()
    }
    const times = onTransaction(site, transact, onRead)

    expect(await site.play()).toEqual({ state: 'handled', hasNextRun: true, violations: [] })
    expect(times.length).toEqual(3)
    expect(onRead).not.toHaveBeenCalled()
  })

  it.for([
    ['in time', false],
    ['at the deadline', true],
  ] as const)('that begins %s retries a conflict only until the deadline', async ([, isLate]) => {
    const events = keyed(1)
    const site = openCommitSite(runner, async ({ commit, untilDeadline }) => {
      if (isLate) await untilDeadline()
      await commit([increment('count')], { events, next: 2 })
    })
    await site.produce(events)
    // The first request finds the duplicate, and all others meet another transaction.
    const times = onTransaction(site, async (apply, { TransactItems }) => {
      if (times.length === 1) return apply()
      throw cancellationError(TransactItems.map((_, n) => ({ Code: n === 0 ? 'TransactionConflict' : 'None' })))
    })

    site.write('g')
    await site.until(() => site.runs[0]?.code !== undefined, 60_000)
    expect(site.runs[0]).toEqual({ attempt: 1, code: 'TRANSACTION_BUSY' })
    const triedMs = Math.max(...times) - Math.min(...times)
    expect(triedMs).toBeLessThanOrEqual(isLate ? 40 : DEADLINE_MS)
    expect(triedMs).toBeGreaterThanOrEqual(isLate ? 40 : DEADLINE_MS - 1000)
    expect(site.effects).toEqual([])
  })

  it("of a page with events names the handler's failed item, and lets it commit something else", async () => {
    const Item = { pk: { S: 'taken' }, sk: { S: '-' } }
    const Put = { TableName: 'data', Item, ConditionExpression: 'attribute_not_exists(pk)' }
    const failing = { Put: { ...Put, ReturnValuesOnConditionCheckFailure: 'ALL_OLD' as const } }
    const errors: OutboxError[] = []
    const site = openCommitSite(runner, async ({ commit }) => {
      const options = { events: [followUp()], next: 2 }
      await commit([increment('first'), failing], options).catch((error) => errors.push(error))
      await commit([increment('second')], options)
    })
    site.data.put(Item)

    expect(await site.play()).toEqual({ state: 'handled', hasNextRun: true, violations: [] })
    expect(errors).toMatchObject([{ code: 'CONDITION_FAILED', details: { index: 1, item: Item } }])
    expect(site.effects).toEqual(['taken', 'second'])
  })

  it.for([2, undefined])('names the event that DynamoDB calls invalid, with next: %s', async (next) => {
    const messages: string[] = []
    const site = openCommitSite(runner, ({ commit }) =>
      commit([], { events: keyed(2), next }).catch((error) => messages.push(error.message)),
    )
    onTransaction(site, async (apply, { TransactItems }) => {
      if (!JSON.stringify(TransactItems).includes('mail-0')) return apply()
      const isFirstEvent = (n: number) => n === TransactItems.length - 2
      throw cancellationError(TransactItems.map((_, n) => ({ Code: isFirstEvent(n) ? 'ValidationError' : 'None' })))
    })

    expect(await site.play()).toMatchObject({ state: 'dead', hasNextRun: true })
    expect(messages).toEqual(Array(3).fill(expect.stringContaining('DynamoDB refused events[0] (ValidationError)')))
  })

  it('does not pass the deadline for a taken sequence number, although it reads a waiting event to cancel', async () => {
    const site = openCommitSite(runner, async ({ commit, untilDeadline }) => {
      await untilDeadline()
      await commit([], { events: [followUp({ group: 'list' })], cancels: [{ source: 'mail', key: 'waiting' }] })
    })
    await site.produce([followUp({ key: 'waiting', deliverAt: new Date(START + DAY) })])
    // Another producer takes each number first. The reasons have no items, so the commit reads its rows.
    const times = onTransaction(site, (apply, { TransactItems }) => {
      const { Put } = TransactItems[1] as { Put: { Item: Record<string, never> } }
      site.outbox.put({ ...Put.Item, id: { S: 'of another producer' } })
      return withReasons((reasons) => reasons.map(({ Code }) => ({ Code })))(apply)
    })

    site.write('g')
    await site.until(() => site.runs[0]?.code !== undefined, 60_000)
    expect(site.runs[0]).toEqual({ attempt: 1, code: 'TRANSACTION_BUSY' })
    expect(times.length).toEqual(1)
  })
})

it('stops sending a commit after two minutes, although each request finds a new duplicate', async () => {
  const events = keyed(90)
  const site = openCommitSite('Lambda consumer', ({ commit }) => commit([], { events }), { functionMs: 900_000 })
  await site.produce(events)
  const slowly = withReasons(onlyFirst)
  const transact = async (apply: () => unknown) => {
    await new Promise<void>((resolve) => site.scheduler.in(3960, resolve))
    return slowly(apply)
  }
  const times = onTransaction(site, transact, denyRead)

  site.write('g')
  await site.until(() => site.runs[0]?.code !== undefined, 600_000)
  expect(site.runs[0]).toEqual({ attempt: 1, code: 'TRANSACTION_BUSY' })
  expect(times.length).toEqual(30)
})

it('resends the unanswered request of a page with events until DynamoDB commits or rejects it', async () => {
  const options = { events: [followUp()], cancels: [{ source: 'mail', key: 'racing' }], next: 2 }
  const site = openCommitSite('Lambda consumer', ({ commit }) => commit([increment('count')], options))
  await site.produce([followUp({ key: 'racing', deliverAt: new Date(START + DAY) })])
  const [scheduled = {}] = site.outbox.items()
  site.outbox.delete(scheduled.pk?.S ?? '', scheduled.sk?.S)

  // Request 1 gets no answer, and 2 finds no event to cancel. That event is scheduled before request 3, so request 4
  // asks whether 1 has committed late. A conflict does not answer that question.
  const tokens: string[] = []
  onTransaction(site, async (apply, { TransactItems, ClientRequestToken }) => {
    const request = tokens.push(ClientRequestToken)
    if (request === 1) throw Object.assign(new Error('no answer'), { name: 'TimeoutError' })
    if (request === 3) site.outbox.put(scheduled)
    if (request === 4) throw cancellationError(TransactItems.map(() => ({ Code: 'TransactionConflict' })))
    return apply()
  })

  expect(await site.play()).toEqual({ state: 'handled', hasNextRun: true, violations: [] })
  expect(tokens.slice(0, 5).map((token) => token === tokens[0])).toEqual([true, true, false, true, true])
  expect(site.effects).toEqual(['count'])
})

it.for([
  ['all of its events', 2, 'duplicate', []],
  ['one of its events', 1, 'EVENT_CONFLICT', []],
  ['none of its events', 0, 'committed', ['count']],
] as const)(
  'a producer whose late cancels fail one at a time finds that it has stored %s before',
  async ([, stored, end, effects]) => {
    const site = openCommitSite('Lambda consumer', () => {})
    const cancels = ['a', 'b'].map((key) => ({ source: 'mail', key }))
    await site.produce([...cancels.map((cancel) => followUp(cancel)), ...keyed(stored)])
    const onRead = vi.fn()
    onTransaction(site, withReasons(onlyLast), onRead)

    const outcome = await site.operate(({ dynamo: client, clock }) =>
      createOutbox({ client, clock: clock as Clock, tableName: 'outbox', region: REGION })
        .transact({ writes: [increment('count')], events: keyed(2), cancels })
        .then(
          ({ duplicate }) => (duplicate ? 'duplicate' : 'committed'),
          ({ code }) => code,
        ),
    )
    expect(outcome).toEqual(end)
    expect(site.effects).toEqual(effects)
    expect(onRead).toHaveBeenCalledTimes(1)
  },
)
