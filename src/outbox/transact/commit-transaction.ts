import { isDeepStrictEqual } from 'node:util'
import { plainItem } from '../../aws/marshal.ts'
import { jitter } from '../../base/backoff.ts'
import type { Clock } from '../../base/clock.ts'
import { isOutboxError, OutboxError } from '../../base/errors.ts'
import { rowKey } from '../../table/row.ts'
import { timerRowKey } from '../../table/timer-row.ts'
import { type Call, type CommitDeps, groupOf, openCall } from '../call.ts'
import { type CancelState, cancelStateOf } from '../cancel-row.ts'
import { checkActionCount, checkTransaction } from '../check-transaction.ts'
import type { CommitOutcome, CommitRequest, Session } from '../commit.ts'
import { afterFailure, type Failed, giveUp, type Resend } from '../failures/after-failure.ts'
import { classifyError } from '../failures/classify-error.ts'
import { explainRefusal } from '../failures/explain-refusal.ts'
import { allowForReplaced, mayFitLater, mayHaveFitted, resendReplaced } from '../failures/replaced-requests.ts'
import { type AttributeWrite, type ClientWrite, type InternalWrite, marshalAction } from '../item-forms.ts'
import { type Numbering, numberingAfter } from '../number-events.ts'
import { type Findings, NOTHING_FOUND, planAttempt, type WriteAttempt } from '../plan-attempt.ts'
import { committed, duplicate } from '../result.ts'
import { isOwnTimer, readTimers } from '../timers.ts'

/**
 * Commits one transaction, and retries it after a conflict, throttling or a lost response.
 *
 * A retry of a canceled transaction normally gets a new `ClientRequestToken`. DynamoDB might cache the cancellation
 * under the old token (AWS does not say), and every retry would then fail too. The old token is kept if a request with
 * it may have been committed. It is also kept if the caller passed `token` or `send`, and so may rely on a stable
 * token.
 *
 * Some retries need different actions, for example to omit a duplicate or to use a new sequence number. That requires a
 * new token, so DynamoDB could commit both the retry and a delayed copy of the old request. To rule that out, the
 * actions change only after DynamoDB has canceled the old request, and one of these is true:
 *
 * - The old request was sent only once, so no copy can be in flight.
 * - Another call's row occupies one of its keys, so any copy would fail.
 * - It expects another state of an event to cancel than the retry does. See `replaced-requests.ts`.
 */
export async function commitTransaction(deps: CommitDeps, request: CommitRequest): Promise<CommitOutcome> {
  const call = await openCall(deps, request)
  if (call === undefined)
    return { status: 'conflict', reason: 'Two events have the same key, but another type, group or data' }
  checkBeforeReads(call)
  const names = contendedBy(call)
  if (deps.outbox === undefined || names.length === 0) return await sendCall(deps, call)
  return deps.outbox.inOrder(names, request.deadline, (rejoin) => sendCall(deps, call, rejoin))
}

/**
 * Throws early if the call cannot fit in DynamoDB's 100 actions per transaction. That saves querying each group's
 * sequence number for a call that would fail anyway.
 */
function checkBeforeReads(call: Call): void {
  const { request, drafts, cancels, timers } = call
  const { writes, guards = [] } = request
  const keyRows = drafts.filter(({ event }) => event.key !== undefined && event.group !== undefined)
  const canceled = new Set(cancels.flatMap((cancel) => ('timer' in cancel ? [] : rowKey(cancel).pk)))
  // This check counts only the actions that are certain to be sent. A handler needs two actions to reschedule the timer
  // that triggered it, but both are dropped if another caller has changed that timer in the meantime. So do not count
  // those two.
  const optional = timers.some((timer) => isOwnTimer(call, timer)) ? 2 : 0
  checkActionCount({
    writes: writes.length,
    guards: guards.length,
    rows: drafts.length + keyRows.length + canceled.size + timers.length - optional,
    numbered: numberedGroups(call, NOTHING_FOUND).size,
    idleTimers: timers.length,
  })
}

/**
 * Returns the names of the in-process locks that a call must wait for: one per named timer, and one per group with
 * `auto` sequence numbers. A timer's lock name omits the Region, because `call.region` is empty if the call only clears
 * timers.
 */
function contendedBy(call: Call): readonly string[] {
  const names = call.timers.map((timer) => `${call.tableName} ${timerRowKey(timer).pk}`)
  for (const pk of numberedGroups(call, NOTHING_FOUND)) names.push(`${call.region} ${call.tableName} ${pk}`)
  return names
}

/** The failure reasons that mean that this call lost a race with a concurrent call. */
const CONFLICTS: ReadonlySet<string> = new Set(['ConditionalCheckFailed', 'TransactionConflict'])

async function sendCall(deps: CommitDeps, call: Call, rejoin?: () => Promise<void>): Promise<CommitOutcome> {
  const { session, clock } = deps
  const { request } = call
  const { send } = request
  const wait = createWait(clock, request.deadline)
  const known = request.token === undefined ? NOTHING_FOUND : await readCanceled(session, call)
  const first = await plan(deps, call, known, wait, request.token)
  if ('status' in first) return first
  const writes = request.writes.map((write, n) => marshalWrite(session, write, n))
  let attempt = first
  let own = ownWrites(first).map(marshalAction)
  checkAttempt(call, first, writes, own)
  let maybeApplied = false
  const ownsToken = request.token === undefined && send === undefined
  /** The `ClientRequestToken` of a request whose outcome is unknown. Retries of the same actions must keep using it. */
  let tokenInDoubt: string | undefined
  const replaced: Failed[] = []
  const sendAttempt = (one: WriteAttempt, marshalled = ownWrites(one).map(marshalAction)): Promise<unknown> =>
    send === undefined
      ? session.send({ TransactItems: [...writes, ...marshalled], ClientRequestToken: one.token })
      : send({ TransactItems: inClientForm(session, request, one), ClientRequestToken: one.token })
  for (;;) {
    if (writes.length + own.length === 0)
      return attempt.findings.stored.size === 0 ? committed(call, attempt) : duplicate(call, attempt)
    try {
      await sendAttempt(attempt, own)
      return committed(call, attempt)
    } catch (error) {
      const failed = { call, attempt, maybeApplied, error }
      const next = await afterFailure(session, failed)
      const { kind, sentBefore } = classifyError(error, 0)
      const inDoubt = { ...failed, maybeApplied: true }
      const found = (sentBefore || attempt.token === tokenInDoubt) && 'findings' in next && next.findings
      const toResend = found && mayHaveFitted(attempt, found) ? [...replaced, inDoubt] : replaced
      const earlier = kind === 'cancelled' && (await resendReplaced(toResend, sendAttempt, () => wait('unanswered')))
      if (earlier) return earlier
      if ('status' in next) return allowForReplaced(next, replaced)
      maybeApplied = next.maybeApplied
      if (maybeApplied || sentBefore) tokenInDoubt = attempt.token
      if (found && mayFitLater(attempt, found)) replaced.push(inDoubt)
      if (!(await wait(next.pace)))
        return allowForReplaced(await giveUp(session, { ...failed, maybeApplied }, next), replaced)
      if (kind === 'cancelled' && ownsToken && attempt.token !== tokenInDoubt)
        attempt = { ...attempt, token: clock.id() }
      if (next.findings === undefined) continue
      if (CONFLICTS.has(next.reason)) await rejoin?.()
      const planned = await plan(deps, call, next.findings, wait)
      if ('status' in planned) return allowForReplaced(planned, replaced)
      if (isDeepStrictEqual(planned.actions, attempt.actions)) continue
      attempt = planned
      own = ownWrites(planned).map(marshalAction)
    }
  }
}

/**
 * Returns the actions that this package appends to the caller's writes: first the `guards`, such as a handler's ledger
 * update, and then the actions on the outbox table.
 */
function ownWrites({ guards, actions }: WriteAttempt): readonly InternalWrite[] {
  return [...guards, ...actions.map(({ write }) => write)]
}

/** The actions for the user's own `send`, which takes the format of the user's client. */
function inClientForm({ kind }: Session, { writes }: CommitRequest, attempt: WriteAttempt): ClientWrite[] {
  const own = ownWrites(attempt)
  return [...writes, ...(kind === 'client' ? own.map(marshalAction) : (own as readonly ClientWrite[]))]
}

/**
 * Reads the current sequence numbers and timers, and plans the call's outbox actions. The new numbers are optimistic:
 * if another producer takes them first, the conditional writes fail.
 *
 * This runs only before the first request, or after DynamoDB has canceled the transaction. So if a read fails, nothing
 * has been written.
 */
async function plan(
  deps: CommitDeps,
  call: Call,
  findings: Findings,
  wait: Wait,
  token?: string,
): Promise<WriteAttempt | CommitOutcome> {
  const { session, clock } = deps
  try {
    const numberings = await readNumberings(deps, call, numberedGroups(call, findings))
    const timers = call.timers.length === 0 ? [] : await readTimers(session, call)
    return planAttempt(call, { token: token ?? clock.id(), findings, timers, numberings })
  } catch (error) {
    if (isOutboxError(error)) throw error
    const { kind, name: reason } = classifyError(error, 0)
    // The transactional read of a timer conflicted with another transaction's write, so back off and retry.
    if (kind === 'cancelled' && (await wait('busy'))) return plan(deps, call, findings, wait, token)
    if (kind === 'busy' || kind === 'cancelled') return { status: 'busy', reason, cause: error }
    // Retry after a `TimeoutError`, which the SDK also throws for a dropped connection.
    if (reason === 'TimeoutError' && (await wait('refused'))) return plan(deps, call, findings, wait, token)
    const advice = await explainRefusal(error, { session, tables: [call.tableName] })
    return { status: 'unavailable', reason, advice, cause: error }
  }
}

/**
 * Finds the events in `cancels` that are canceled already. They would make the first request fail, and only that one has
 * the caller's `token`, which keeps a repeated call from committing again. If the read fails, nothing is found.
 */
async function readCanceled(session: Session, call: Call): Promise<Findings> {
  const named = call.cancels.flatMap((cancel) => ('timer' in cancel ? [] : rowKey(cancel)))
  const keys = [...new Map(named.map((key) => [key.pk, key])).values()]
  if (keys.length === 0) return NOTHING_FOUND
  const items = await session.readRows(call.tableName, keys).catch(() => undefined)
  const cancels = new Map<string, CancelState>()
  for (const [n, { pk }] of keys.entries()) {
    const item = items?.[n]
    if (item !== undefined && cancelStateOf(plainItem(item)) === 'canceled') cancels.set(pk, 'canceled')
  }
  return { ...NOTHING_FOUND, cancels }
}

async function readNumberings(
  { session, clock }: CommitDeps,
  call: Call,
  groups: ReadonlySet<string>,
): Promise<ReadonlyMap<string, Numbering>> {
  const read = async (pk: string): Promise<[string, Numbering]> => [
    pk,
    numberingAfter(await session.highestSequence(call.tableName, pk), clock.now()),
  ]
  return new Map(await Promise.all([...groups].map(read)))
}

/** Returns the partition keys of the groups for which the call must assign `auto` sequence numbers. */
function numberedGroups({ drafts }: Call, { stored }: Findings): ReadonlySet<string> {
  const groups = new Set<string>()
  for (const [n, draft] of drafts.entries()) {
    const pk = groupOf(draft)
    if (pk !== undefined && draft.event.sequence === 'auto' && !stored.has(n)) groups.add(pk)
  }
  return groups
}

/**
 * Throws `INVALID_TRANSACTION` if the planned transaction exceeds a DynamoDB limit. This runs before anything is sent.
 */
function checkAttempt(
  call: Call,
  { guards, actions, findings }: WriteAttempt,
  writes: readonly AttributeWrite[],
  own: readonly AttributeWrite[],
): void {
  const rows: { path: string; write: AttributeWrite }[] = []
  for (const [n, { path }] of actions.entries())
    if (path !== undefined) rows.push({ path, write: own[guards.length + n] as AttributeWrite })
  checkTransaction({
    writes,
    guards: own.slice(0, guards.length),
    rows,
    numbered: numberedGroups(call, findings).size,
    idleTimers: call.timers.length - actions.filter(({ holds }) => holds === 'replaced').length,
  })
}

function marshalWrite(session: Session, write: ClientWrite, n: number): AttributeWrite {
  try {
    return session.toAttributes(write)
  } catch (cause) {
    const reason = isOutboxError(cause)
      ? cause.message
      : 'A value cannot be converted. For the reason, see error.cause.'
    const message = `Not sent: writes[${n}] is wrong. ${reason}`
    throw new OutboxError('INVALID_TRANSACTION', message, { details: { path: `writes[${n}]` }, cause })
  }
}

/**
 * The maximum number of attempts per call, for each kind of failure:
 *
 * - `busy`: a conflict, throttling, or a sequence number collision. The retries take about 5 s in total.
 * - `unanswered`: no response. The retries span at least 6.5 s, because DynamoDB completes a stalled transaction when a
 * retry arrives at least 5 s after the first request. They all use the same `ClientRequestToken`, which is valid for 10
 * minutes.
 * - `refused`: the connection failed, or was dropped during a read. The retries take about 1 s in total.
 */
export const MAX_TRIES: Readonly<Record<Resend['pace'], number>> = { busy: 25, unanswered: 8, refused: 4 }

/**
 * The maximum time for which a call is retried, in milliseconds. A call must not commit long after it chose its `auto`
 * sequence numbers. Those numbers jump to a new range at midnight UTC, and producers check for the resulting race only
 * within 5 minutes of midnight (see number-events.ts). So a call's duration plus the clock skew must stay under 5
 * minutes.
 */
const LONGEST_CALL_MS = 120_000

type Wait = (pace: Resend['pace']) => Promise<boolean>

/**
 * Returns a function that sleeps before the next retry. If the attempts or the time have run out, that function returns
 * false immediately. With a `deadline` (epoch milliseconds), retries after conflicts and throttling (`busy`) are
 * limited only by time, not by their count.
 */
function createWait(clock: Clock, deadline: number | undefined): Wait {
  const tries = { busy: 0, unanswered: 0, refused: 0 }
  const end = Math.min(deadline ?? Number.POSITIVE_INFINITY, clock.now() + LONGEST_CALL_MS)
  return async (pace) => {
    const count = ++tries[pace]
    if (count >= MAX_TRIES[pace] && !(pace === 'busy' && deadline !== undefined)) return false
    const wait =
      pace === 'busy' ? jitter(count, clock.random, { firstMs: 10, capMs: 500 }) : steadyWait(count, clock.random)
    if (clock.now() + wait >= end) return false
    await clock.sleep(wait)
    return true
  }
}

/**
 * Returns an exponential backoff delay: 200 ms, doubling up to 2 s, minus up to 25 % of jitter. Full jitter is not
 * used, because the retries must span a minimum total time (see `MAX_TRIES`).
 */
function steadyWait(count: number, random: () => number): number {
  return Math.min(2000, 200 * 2 ** (count - 1)) * (0.75 + random() / 4)
}
