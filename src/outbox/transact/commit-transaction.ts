import { isDeepStrictEqual } from 'node:util'
import { jitter } from '../../base/backoff.ts'
import type { Clock } from '../../base/clock.ts'
import { isOutboxError, OutboxError } from '../../base/errors.ts'
import { rowKey } from '../../table/row.ts'
import { timerRowKey } from '../../table/timer-row.ts'
import { type Call, type CommitDeps, groupOf, openCall } from '../call.ts'
import { checkActionCount, checkTransaction } from '../check-transaction.ts'
import type { CommitOutcome, CommitRequest, Session } from '../commit.ts'
import { afterFailure, giveUp, type Resend } from '../failures/after-failure.ts'
import { classifyError } from '../failures/classify-error.ts'
import { type AttributeWrite, type ClientWrite, type InternalWrite, marshalAction } from '../item-forms.ts'
import { type Numbering, numberingAfter } from '../number-events.ts'
import { type Findings, NOTHING_FOUND, planAttempt, type WriteAttempt } from '../plan-attempt.ts'
import { committed, duplicate } from '../result.ts'
import { isOwnTimer, readTimers } from '../timers.ts'

/**
 * Commits one transaction. After a conflict, throttling or a lost response, it sends the same actions again.
 *
 * AWS does not document whether DynamoDB remembers a cancellation under its `ClientRequestToken`. If it does, every
 * retry with that token fails too. So a retry after a cancellation gets a new token, unless a request with the old one
 * may have been applied, or the caller has passed `token` or `send` and may rely on the token staying the same.
 *
 * If the actions change, they need a new token. Examples: a duplicate is left out, or an event gets a new number. The
 * old request may still be on its way then, and must not be applied as well. So the actions change only after DynamoDB
 * has canceled the old request, and it was sent only once or another call's row is at one of its keys. Because of this
 * row, the old request fails even if it arrives later.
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

/** Planning sends one query for each group. So a call that is certain to have too many actions is rejected first. */
function checkBeforeReads(call: Call): void {
  const { request, drafts, cancels, timers } = call
  const { writes, guards = [] } = request
  const keyRows = drafts.filter(({ event }) => event.key !== undefined && event.group !== undefined)
  const canceled = new Set(cancels.flatMap((cancel) => ('timer' in cancel ? [] : rowKey(cancel).pk)))
  // If a handler's own timer turns out to be superseded, neither its event nor its pointer is written.
  const optional = timers.some((timer) => isOwnTimer(call, timer)) ? 2 : 0
  checkActionCount({
    writes: writes.length,
    guards: guards.length,
    rows: drafts.length + keyRows.length + canceled.size + timers.length - optional,
    numbered: numberedGroups(call, NOTHING_FOUND).size,
    idleTimers: timers.length,
  })
}

/** The groups and timers whose earlier calls it waits for. Timers have no Region, because a cancel does not know it. */
function contendedBy(call: Call): readonly string[] {
  const names = call.timers.map((timer) => `${call.tableName} ${timerRowKey(timer).pk}`)
  for (const pk of numberedGroups(call, NOTHING_FOUND)) names.push(`${call.region} ${call.tableName} ${pk}`)
  return names
}

/** The reasons which show that another call was faster. */
const CONFLICTS: ReadonlySet<string> = new Set(['ConditionalCheckFailed', 'TransactionConflict'])

async function sendCall(deps: CommitDeps, call: Call, rejoin?: () => Promise<void>): Promise<CommitOutcome> {
  const { session, clock } = deps
  const { request } = call
  const wait = createWait(clock, request.deadline)
  const first = await plan(deps, call, NOTHING_FOUND, wait)
  if ('status' in first) return first
  const writes = request.writes.map((write, n) => marshalWrite(session, write, n))
  let attempt = first
  let own = ownWrites(first).map(marshalAction)
  checkAttempt(call, first, writes, own)
  let maybeApplied = false
  const ownsToken = request.token === undefined && request.send === undefined
  /** A token that was sent in a request whose outcome is unknown. */
  let tokenInDoubt: string | undefined
  for (;;) {
    if (writes.length + own.length === 0)
      return attempt.findings.stored.size === 0 ? committed(call, attempt) : duplicate(call, attempt)
    try {
      await sendAttempt(session, request, attempt, [...writes, ...own])
      return committed(call, attempt)
    } catch (error) {
      const failed = { call, attempt, maybeApplied, error }
      const next = await afterFailure(session, failed)
      if ('status' in next) return next
      maybeApplied = next.maybeApplied
      if (!(await wait(next.pace))) return giveUp(session, { ...failed, maybeApplied }, next)
      const { kind, sentBefore } = classifyError(error, 0)
      if (maybeApplied || sentBefore) tokenInDoubt = attempt.token
      if (kind === 'cancelled' && ownsToken && attempt.token !== tokenInDoubt)
        attempt = { ...attempt, token: clock.id() }
      if (next.findings === undefined) continue
      if (CONFLICTS.has(next.reason)) await rejoin?.()
      const planned = await plan(deps, call, next.findings, wait)
      if ('status' in planned) return planned
      if (isDeepStrictEqual(planned.actions, attempt.actions)) continue
      attempt = planned
      own = ownWrites(planned).map(marshalAction)
    }
  }
}

/** The actions that follow those of the caller. */
function ownWrites({ guards, actions }: WriteAttempt): readonly InternalWrite[] {
  return [...guards, ...actions.map(({ write }) => write)]
}

/** The caller's own `send` gets the actions in the form of the client, instead of `marshalled`. */
function sendAttempt(
  session: Session,
  { send, writes }: CommitRequest,
  attempt: WriteAttempt,
  marshalled: AttributeWrite[],
): Promise<unknown> {
  const ClientRequestToken = attempt.token
  if (send === undefined) return session.send({ TransactItems: marshalled, ClientRequestToken })
  return send({ TransactItems: [...writes, ...ownWrites(attempt).map(session.fromOwn)], ClientRequestToken })
}

/**
 * Plans the rows of the call. Their numbers follow the highest stored ones. That is a guess: if another call was
 * faster, the conditions of the rows refuse it. This runs before anything was sent, or after DynamoDB has canceled the
 * transaction. So if a read fails, nothing was written.
 */
async function plan(
  deps: CommitDeps,
  call: Call,
  findings: Findings,
  wait: Wait,
): Promise<WriteAttempt | CommitOutcome> {
  const { session, clock } = deps
  try {
    const groups = numberedGroups(call, findings)
    const numberings = groups.size === 0 ? NO_NUMBERINGS : await readNumberings(deps, call, groups)
    const timers = call.timers.length === 0 ? [] : await readTimers(session, call)
    const token = (findings === NOTHING_FOUND && call.request.token) || clock.id()
    return planAttempt(call, { token, findings, timers, numberings })
  } catch (error) {
    if (isOutboxError(error)) throw error
    const { kind, name: reason } = classifyError(error, 0)
    // Another transaction is writing a timer.
    if (kind === 'cancelled' && (await wait('busy'))) return plan(deps, call, findings, wait)
    if (kind === 'busy' || kind === 'cancelled') return { status: 'busy', reason, cause: error }
    // The SDK gives a dropped connection this name too.
    if (reason === 'TimeoutError' && (await wait('refused'))) return plan(deps, call, findings, wait)
    const advice = (await session.explainRefusal?.(error, call)) ?? ''
    return { status: 'unavailable', reason, advice, cause: error }
  }
}

const NO_NUMBERINGS: ReadonlyMap<string, Numbering> = new Map()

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

/** The keys of the groups in which the call needs `auto` numbers. */
function numberedGroups({ drafts }: Call, { stored }: Findings): ReadonlySet<string> {
  const groups = new Set<string>()
  for (const [n, draft] of drafts.entries()) {
    const pk = groupOf(draft)
    if (pk !== undefined && draft.event.sequence === 'auto' && !stored.has(n)) groups.add(pk)
  }
  return groups
}

/** Throws `INVALID_TRANSACTION` if an attempt breaks a limit of DynamoDB. Nothing was sent then. */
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
 * The most tries in one call, for each kind of failure:
 *
 * - `busy`: a conflict, throttling, or a number that was taken. About 5 s in all.
 * - `unanswered`: all with one token. At least 6.5 s in all, because a transaction that hangs is completed by a request
 *   at least 5 s after the first one. That is far less than the 10 minutes for which DynamoDB knows a token.
 * - `refused`: the endpoint accepts no connection, or a read has lost its connection. The waits take about 1 s in all.
 */
export const MAX_TRIES: Readonly<Record<Resend['pace'], number>> = { busy: 25, unanswered: 8, refused: 4 }

/**
 * No call is retried for longer than this. At midnight, `auto` numbers jump to those of the new day. Writers allow for
 * 5 minutes around midnight (see number-events.ts), which must cover both the length of a call and the difference
 * between clocks. Milliseconds.
 */
const LONGEST_CALL_MS = 120_000

type Wait = (pace: Resend['pace']) => Promise<boolean>

/**
 * Returns a function that waits before the next try. It returns false, without waiting, if there are no tries left.
 * With a deadline (ms of the clock), only time limits the `busy` tries.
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
 * 200 ms, doubling up to 2 s, minus up to a quarter. Not full jitter, because all waits together must reach a minimum.
 */
function steadyWait(count: number, random: () => number): number {
  return Math.min(2000, 200 * 2 ** (count - 1)) * (0.75 + random() / 4)
}
