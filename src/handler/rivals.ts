import { stopReason } from '../base/stop-reason.ts'
import { sourceQualifiedId } from '../event/event.ts'
import { MAX_COUNT } from '../event/hashed-id.ts'
import { type Claim, CONTENDED_MS } from '../ledger/claim/decide-claim.ts'
import { eventNamesOf, isExpired, type LedgerRow } from '../ledger/format/ledger-row.ts'
import {
  cursorOf,
  firstQueueOf,
  hasLetter,
  isClaimed,
  isDone,
  isGivenUp,
  stateOf,
  wasHandled,
} from '../ledger/format/state.ts'
import type { VersionWatch } from '../ledger/manifests/dynamo-versions.ts'
import { rivalsByVersion } from '../ledger/manifests/version-list.ts'
import type { LedgerUnavailable } from '../ledger/store/unavailable.ts'
import { retryAfterOutage, retryUntilDeadline } from './result/ledger-writes.ts'
import type { AttemptDependencies, Retry, Task } from './task/task.ts'
import { readInTime } from './timeout/request-limit.ts'

/*
 * May a handler run an event that it may have had under another name? A *rival* has taken the event's type in another
 * version, and never beside this handler. The first rule that applies decides. Only rules 4 to 7 need a request.
 *
 *   1. A command has addressed it to this name, or it came via another queue.     run
 *   2. No rival has run since the event was written.                              run
 *   3. This version is so new that the rivals' processes may not know of it.      wait
 *   4. No rival has begun the event.                                              run
 *   5. A rival is running it.                                                     wait
 *   6. The rivals of one version have all finished it.                            skip
 *   7. Otherwise.                                                                 stop: a dead letter, which a redrive runs
 *
 * Rule 6 loses nothing, even if this handler does other work. Without a second delivery, it would never get the event.
 */

export type RivalVerdict =
  /** `abandoned` are the rivals' unfinished rows, which this handler replaces. */
  | { readonly status: 'run'; readonly abandoned?: readonly LedgerRow[] }
  | { readonly status: 'wait'; readonly due: number }
  | { readonly status: 'skip'; readonly rivals: readonly string[] }
  | { readonly status: 'stop'; readonly reason: string }
  | LedgerUnavailable

const RUN = { status: 'run' } as const

/** Call it after the claim, so that of two names that start at the same time, at least one sees the other. */
export async function checkRivals(dependencies: AttemptDependencies, task: Task, claim: Claim): Promise<RivalVerdict> {
  const { versions, clock } = dependencies
  const { event } = task.arrival
  if (versions === undefined || event === undefined) return RUN

  const list = await readInTime(clock, task, versions.list())
  if ('status' in list) return list
  const handler = { name: claim.name, type: event.type, time: earliestRun(task) }
  const isOwed = isAddressed(task, claim) || cameThroughOtherQueue(claim, versions)
  const byVersion = isOwed ? [] : rivalsByVersion(list, versions.own, handler)
  if (byVersion.length === 0) return RUN

  const knownAt = await readInTime(clock, task, versions.knownAt())
  if (typeof knownAt !== 'number') return knownAt
  if (clock.now() < knownAt) return { status: 'wait', due: knownAt }

  // If an event of another source has the same id, a name's row can be under either of two ids.
  const ids = new Set([task.arrival.id, sourceQualifiedId({ ...eventNamesOf(event), id: event.id })])
  const keys = [...new Set(byVersion.flat())].flatMap((name) => Array.from(ids, (id) => ({ id, name })))
  const read = await readInTime(clock, task, versions.readRows(keys))
  if ('status' in read) return read

  const { source } = eventNamesOf(event)
  const isOfEvent = (row: LedgerRow): boolean =>
    !isExpired(row, clock.now()) &&
    (event.life === undefined || row.round >= event.life) &&
    (row.event?.source ?? source) === source
  const rows = read.flatMap((row) => (row !== undefined && isOfEvent(row) ? row : []))
  const verdict = decide({ task, claim, byVersion, rows, now: clock.now(), random: clock.random })
  if (verdict.status !== 'run' || !verdict.abandoned?.some(isClaimed)) return verdict

  // The lease of such a row has expired, but its process may only be frozen, and could still commit.
  const fenced = await readInTime(clock, task, versions.fenceRows(verdict.abandoned))
  if (fenced === 'changed') return { status: 'wait', due: clock.now() + CONTENDED_MS }
  return 'status' in fenced ? fenced : { status: 'run', abandoned: fenced }
}

/** Rule 1. A row has no `version` if its first message named this handler, as that of `redrive --as` does. */
function isAddressed({ job }: Task, claim: Claim): boolean {
  return job.isReplayed === true || (job.kind === 'run' && (claim.row ?? job).version === undefined)
}

/**
 * Rule 1, for a dead or parked event of a handler that has moved to a namesake. The handlers of this queue have then got
 * their own delivery of it, so skipping it for them would lose it.
 */
function cameThroughOtherQueue({ row }: Claim, { queue }: VersionWatch): boolean {
  return (firstQueueOf(row) ?? queue) !== queue
}

/**
 * The earliest time at which a rival can have got the event. A producer may set any `time`, so the time of the message
 * or row counts too. A redriven or parked event has a new message, which says nothing about its age.
 */
function earliestRun({ arrival: { event, sentAt, created, redriven, parked } }: Task): number {
  if (redriven || parked !== undefined) return 0
  return Math.min(Date.parse(event?.time ?? '') || 0, sentAt ?? created ?? 0)
}

type Facts = {
  readonly task: Task
  readonly claim: Claim
  readonly byVersion: readonly (readonly string[])[]
  /** The rivals' rows for this event. */
  readonly rows: readonly LedgerRow[]
  readonly now: number
  readonly random: () => number
}

/** Rules 4 to 7. */
function decide({ task, claim, byVersion, rows, now, random }: Facts): RivalVerdict {
  // A worker's outbox row lists the finished handlers for longer than the ledger keeps their rows.
  const expired = byVersion.flat().filter((name) => task.arrival.finishedBy?.has(name) && !rows.some(isOf(name)))
  const begun = [...new Set([...rows.filter(hasBegun).map(({ name }) => name), ...expired])].sort()
  if (begun.length === 0) return RUN

  const running = rows.find((row) => isClaimed(row) && row.lease > now)
  if (running !== undefined) {
    // Back off from a long run. The jitter separates two names that have each seen the other's claim.
    const backoff = Math.max(0, Math.min(now - running.changed, running.lease - now))
    return { status: 'wait', due: now + backoff + Math.ceil(CONTENDED_MS * (1 + 4 * random())) }
  }

  const isFinished = (name: string): boolean => expired.includes(name) || rows.filter(isOf(name)).some(hasFinished)
  const unfinished = begun.filter((name) => !isFinished(name))
  // Work that has begun beside the finished rivals is missing, and so is the rest of this handler's own pages.
  const isHalfDone = (rivals: readonly string[]): boolean =>
    byVersion.some((all) => all.some((name) => rivals.includes(name)) && all.some((name) => unfinished.includes(name)))
  const complete = byVersion.find((rivals) => rivals.every(isFinished) && !isHalfDone(rivals))
  if (complete !== undefined && cursorOf(claim.row) === undefined) return { status: 'skip', rivals: complete }

  // A worker's `redrive --as` has no message, so it writes the new name into the old name's row.
  const isAllowed = isRedrivenAfterStop(task, claim) || rows.some((row) => isGivenUp(row) && row.movedTo === claim.name)
  if (!isAllowed) return { status: 'stop', reason: stopReason(begun, begun.filter(isFinished)) }
  return { status: 'run', abandoned: rows.filter((row) => !isDone(row) && !hasLetter(row)) }
}

const isOf =
  (name: string) =>
  (row: LedgerRow): boolean =>
    row.name === name

/**
 * A discarded event counts, because an operator has decided that it must not run. So does a stored message that a
 * command has addressed to the rival, which will run it by rule 1.
 */
function hasBegun(row: LedgerRow): boolean {
  if (stateOf(row) === 'moved') return false
  return row.runs > 0 || stateOf(row) === 'discarded' || (row.version === undefined && hasLetter(row))
}

/** A handler has also finished an event that it has skipped, or is running again in a replay. */
function hasFinished(row: LedgerRow): boolean {
  return stateOf(row) === 'handled' || wasHandled(row)
}

/** Whether an operator has answered the dead letter of rule 7. A round that is a timestamp comes from a replay. */
function isRedrivenAfterStop({ arrival }: Task, { row, round }: Claim): boolean {
  const life = arrival.event?.life ?? 0
  return round - life >= MAX_COUNT || (row?.stoppedIn !== undefined && row.stoppedIn >= life && round > row.stoppedIn)
}

/**
 * Gives up a claim that has to wait for a rival. It must not look begun to that rival, or both would wait forever. A
 * first claim is withdrawn, because nothing would close its row if the rival finishes the event.
 */
export async function waitForRival(
  dependencies: AttemptDependencies,
  task: Task,
  claim: Claim,
  verdict: Extract<RivalVerdict, { status: 'wait' | 'unavailable' }>,
): Promise<Retry> {
  const { ledger, clock, telemetry } = dependencies
  const unused = { ...claim, yields: true } as const
  const isFirst = claim.runs === 1 && claim.row?.since === undefined && !hasLetter(claim.row)
  const wait = { due: clock.now(), reason: 'waits for another version of its consumer' }
  await retryUntilDeadline(dependencies, task.time.deadline, () =>
    isFirst ? ledger.withdraw(unused) : ledger.release(unused, wait),
  )

  if (verdict.status === 'unavailable') return retryAfterOutage(dependencies, task, verdict)
  telemetry.count('deferred')
  return { status: 'retry', due: verdict.due, because: 'stored' }
}
