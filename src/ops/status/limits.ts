import { omitUndefined } from '../../base/members.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import { lastDue } from '../../ledger/format/state.ts'
import { intervalOf } from '../../ledger/rate-limits/dynamo-limits.ts'
import { MAX_RETENTION_FRACTION } from '../../message/retention.ts'
import type { Backlog } from '../format-limits.ts'
import type { Notice } from '../notice.ts'
import type { CheckedSystem } from '../system.ts'
import { appliesTo } from '../wiring/heirs.ts'
import { type BacklogContext, findLimitBacklogs, type LimitBacklog, sharesTurns } from './limit-backlogs.ts'
import { readStarvedSince } from './missed-turns.ts'
import type { OpenEvent } from './open-events.ts'
import type { PendingKind } from './pending-kinds.ts'
import { type CountedBacklog, countQueued, queuedTurns, readFollowers } from './queued-events.ts'

/*
 * When will a handler's backlog under a rate limit end, and how many events will wait too long? Each event needs one
 * turn, and turns are `intervalOf(limit)` apart. A backlog has four parts:
 *
 *   waiting   events that have a turn under the current limit
 *   stale     events that have a turn under an earlier limit, and will reserve a new one
 *   queued    events that have no turn yet. `queued-events.ts` estimates their number
 *   pending   events that the relay has yet to send
 *
 * The backlog ends at the last reserved turn, plus one interval for each turn that is still needed. `capped` means that
 * only a sample of the waiting and stale events was read. The rest then count as queued.
 */

/** A handler with a rate limit, and its backlog. */
export type LimitStatus = Backlog & {
  readonly name: string
  readonly limit: Rate
  /**
   * How long an event can wait in the queue before it becomes a dead letter, in milliseconds. Absent for workers and
   * empty queues.
   */
  readonly givenUpAfterMs?: number
  /**
   * A lower bound on the number of events that will become dead letters before the rate limit lets them run. Absent if
   * none is known.
   */
  readonly tooLate?: number
  /**
   * Another handler that shares this rate limit (same name and ledger) but configures a higher rate, so it can starve
   * this handler. Absent if there is none.
   */
  readonly faster?: { readonly name: string; readonly limit: Rate }
  /**
   * Since when the handler in `faster` has been using up the shared rate limit, so that this handler cannot run. In
   * epoch milliseconds. Absent until that has lasted ten minutes.
   */
  readonly starvedSince?: number
}

/**
 * For each rate limit, reports the size of its backlog, when it will be drained, and how many events will wait too long
 * and become dead letters.
 */
export async function readLimits(
  system: CheckedSystem,
  context: BacklogContext,
): Promise<{ readonly limits: readonly LimitStatus[]; readonly notes: readonly Notice[] }> {
  const backlogs = await countQueued(system, findLimitBacklogs(context), context)
  const limits = await Promise.all(
    backlogs.map((limitBacklog) => readLimitStatus(system, limitBacklog, backlogs, context)),
  )
  return { limits, notes: aboutSharing(backlogs) }
}

/** Names the handlers of each shared limit under which events wait. Different rates have a note of their own. */
function aboutSharing(backlogs: readonly LimitBacklog[]): readonly Notice[] {
  const texts = backlogs.flatMap((limitBacklog) => {
    const names = [...new Set(backlogs.filter((other) => sharesTurns(limitBacklog, other)).map(({ name }) => name))]
    if (limitBacklog.waiting.length + limitBacklog.stale.length === 0 || names.length < 2) return []
    return `The rate limit ${limitBacklog.limit.name} is shared by ${names.join(', ')}, so their events wait for each other. To let one handler go first, deploy a limit with another name for it, and divide the rate.`
  })
  return Array.from(new Set(texts), (text) => ({ kind: 'shared-limit', text }))
}

/**
 * Finds a handler that shares this rate limit but configures a higher rate. Only currently deployed limits are
 * compared, because waiting events still carry the old rate for a few minutes after a deployment.
 */
function findFaster({ ledger, limit }: LimitBacklog, backlogs: readonly LimitBacklog[]): LimitStatus['faster'] {
  if (ledger === undefined) return undefined
  const sharing = backlogs.filter(
    (other) => other.ledger?.tableName === ledger.tableName && other.limit.name === limit.name,
  )
  const faster = sharing.find((other) => intervalOf(other.limit) < intervalOf(limit))
  return faster && { name: faster.name, limit: faster.limit }
}

async function readLimitStatus(
  system: CheckedSystem,
  limitBacklog: CountedBacklog,
  backlogs: readonly CountedBacklog[],
  { facts, pendingKinds }: BacklogContext,
): Promise<LimitStatus> {
  const { name, limit, waits, waiting, stale, queued, queue, ledger } = limitBacklog
  const faster = findFaster(limitBacklog, backlogs)
  const pending = countPending(limitBacklog, pendingKinds)
  const backlog = waiting.length + stale.length + queued + pending
  if (backlog === 0) return { name, limit, backlog, ...omitUndefined({ faster }) }

  const starvedSince = faster && ledger && (await readStarvedSince(ledger, limit, waiting))
  const isPaused = facts.pauses.some((pause) => appliesTo(pause, name))
  const stopped = whyStopped({ isPaused, isLate: Boolean(waits?.late || starvedSince) })

  const sharing = backlogs.filter((other) => sharesTurns(limitBacklog, other))
  const endAt = estimateEnd(limitBacklog, sharing, facts.at)
  const givenUpAfterMs = queue?.retentionMs === undefined ? undefined : queue.retentionMs * MAX_RETENTION_FRACTION
  const tooLate =
    givenUpAfterMs === undefined || waiting.length === 0
      ? 0
      : await countTooLate(system, limitBacklog, givenUpAfterMs, facts.at)

  const bound = boundOf(limitBacklog, queued, pending, facts)
  const end: Pick<Backlog, 'endAt' | 'stopped'> =
    stopped === undefined ? { endAt: Math.round(endAt + pending * intervalOf(limit)) } : { stopped }
  return {
    name,
    limit,
    backlog,
    ...end,
    ...(bound && { bound }),
    ...omitUndefined({
      givenUpAfterMs,
      tooLate: tooLate || undefined,
      pending: pending || undefined,
      faster,
      starvedSince,
    }),
  }
}

function whyStopped({ isPaused, isLate }: Record<'isPaused' | 'isLate', boolean>): Backlog['stopped'] {
  if (isPaused) return 'paused'
  return isLate ? 'late' : undefined
}

/** How long a waiting event takes at most to pick up a changed rate limit. */
const PICK_UP_MS = 360_000

/** The last start time that is reserved under the current limit of these backlogs, or else `now`. */
function lastTurn(backlogs: readonly LimitBacklog[], now: number): number {
  return backlogs.flatMap(({ waiting }) => waiting).reduce((last, { row }) => Math.max(last, lastDue(row)), now)
}

/**
 * Estimates when a handler's last event starts. An event without a reserved time runs after all reserved times, also
 * after those of the other handlers in `sharing`, which includes this backlog.
 */
function estimateEnd(limitBacklog: CountedBacklog, sharing: readonly CountedBacklog[], now: number): number {
  const { limit, waits, queued, stale } = limitBacklog
  if (queued + stale.length === 0 && !waits?.capped) return lastTurn([limitBacklog], now)

  const sum = (of: (one: CountedBacklog) => number): number => sharing.reduce((all, one) => all + of(one), 0)
  const reserved = sum(({ waiting }) => waiting.length)
  const returning = sum((one) => one.stale.length)
  const lastAt = lastTurn(sharing, now)
  // If only a sample of the waiting events was read (`capped`), the queued events include some with a reserved time.
  // Adding those after `lastAt` would count them twice, so estimate the whole backlog from now instead.
  if (sharing.some((one) => one.waits?.capped))
    return Math.max(lastAt, now + (reserved + returning + queuedTurns(sharing)) * intervalOf(limit))

  // All stale events need a new turn. For the queued ones, take the lower of two upper bounds:
  // - The queued events of all handlers run before this handler's last one.
  // - Groups alternate. Each queued event of this handler waits for at most one event of each group that waits in
  //   another handler. `others` counts those groups, by their waiting events.
  const others = reserved + returning - limitBacklog.waiting.length - stale.length
  const turns = returning + Math.min(queuedTurns(sharing), queued * (1 + others))
  const pickedUp = stale.reduce((last, { row }) => Math.max(last, Math.min(lastDue(row), now + PICK_UP_MS)), now)
  return Math.max(lastAt + turns * intervalOf(limit), pickedUp)
}

function boundOf(
  limitBacklog: LimitBacklog,
  queued: number,
  pending: number,
  facts: BacklogContext['facts'],
): Backlog['bound'] {
  if ((pending > 0 && facts.pending.capped) || (queued === 0 && limitBacklog.waits?.capped)) return 'at least'
  // The count may be too high. Pending outbox events may already be in the queue or be routed elsewhere, and queued
  // events may not fall under this rate limit.
  return pending > 0 || (queued > 0 && !needAllTurns(limitBacklog)) ? 'at most' : undefined
}

/**
 * Counts the pending outbox events that the relay may still send to this handler. Returns 0 for workers, which do not
 * use the relay.
 */
function countPending({ manifest, types, queue }: LimitBacklog, kinds: readonly PendingKind[]): number {
  if (manifest?.queueUrl === undefined && queue === undefined) return 0
  const mayTake = (type: string): boolean => manifest?.decodeFirst ?? types?.includes(type) ?? true
  return kinds.reduce((sum, { type, count }) => sum + (mayTake(type) ? count : 0), 0)
}

/** Whether every message in the consumer's queue has to wait for this same rate limit. */
function needAllTurns({ declared, manifest, queue }: LimitBacklog): boolean {
  if (!declared?.isForAll || manifest === undefined || queue === undefined) return false
  const { handlers, ignore, decodeFirst } = manifest
  return (
    !decodeFirst && [...handlers.flatMap(({ types }) => types), ...ignore].every((one) => declared.types.includes(one))
  )
}

/**
 * Counts the events that cannot run under the rate limit before SQS would delete their messages, and will therefore
 * become dead letters. Uncertain cases are not counted, because a nonzero result changes the CLI's exit code.
 */
async function countTooLate(
  system: CheckedSystem,
  limitBacklog: CountedBacklog,
  givenUpAfterMs: number,
  at: number,
): Promise<number> {
  const { waiting, queued } = limitBacklog
  // The best case is that no other handler uses the limit.
  const lastAt = lastTurn([limitBacklog], at)
  const endAt = estimateEnd(limitBacklog, [limitBacklog], at)
  // The events whose reserved turn is already too late.
  const withTurn = waiting.filter((one) => lastDue(one.row) > sentAt(one) + givenUpAfterMs).length
  const now = system.clock.now()
  // Checking the events that are still queued is costly, so leave it out if the backlog ends soon: within 5% of the
  // time that an event may wait. Only messages that are already old could expire by then, and `status` reports old
  // messages separately.
  if (queued === 0 || !limitBacklog.declared?.isForAll || endAt - now < givenUpAfterMs / 20) return withTurn

  const { types } = limitBacklog.declared
  const followers = await readFollowers(system, limitBacklog.queue, waiting)
  const found = followers.flatMap(({ type = '', created }) => (types.includes(type) ? (created ?? []) : []))
  // The queued events that were not found count only if they certainly need a turn. At best, they were sent just now.
  const others = needAllTurns(limitBacklog) && !limitBacklog.waits?.capped ? Math.max(0, queued - found.length) : 0

  // The result must be a lower bound, so assume the best case: the events closest to expiry, the oldest, run first.
  const sent = [...found.sort((a, b) => a - b).slice(-queued), ...Array<number>(others).fill(now)]
  let inTime = 0
  for (const at of sent) {
    const turnAt = lastAt + (inTime + 1) * intervalOf(limitBacklog.limit)
    if (turnAt <= at + givenUpAfterMs) inTime += 1
  }
  return withTurn + sent.length - inTime
}

/**
 * Returns the latest time at which the event's SQS message can have been sent. After a redrive or replay (`round` above
 * 0), the message is newer than the event's original timestamps, so the ledger row's last update is used instead.
 */
function sentAt({ entry, row }: OpenEvent): number {
  return row.round === 0 ? Math.min(entry.since, entry.sentAt ?? entry.since) : row.changed
}
