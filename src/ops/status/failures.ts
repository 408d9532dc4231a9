import { omitUndefined } from '../../base/members.ts'
import { failureKind } from '../failure-kind.ts'
import { heldGroups } from '../holds/list-holds.ts'
import type { PausableHold } from '../holds/release-advice.ts'
import type { Notice } from '../notice.ts'
import type { PauseState } from '../pause/pause.ts'
import { isParkedForPause, PAUSED_REASON, waitsForPause, withPausedHeads, withPauses } from '../pause/paused-letters.ts'
import { NO_LEDGER, type Retry } from '../show/list-retries.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { type DeadLetter, readStoredLetters } from '../stored-messages/stored-letters.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import { type Unchecked, undefinedIfEmpty } from '../unchecked.ts'
import type { OpenEvent } from './open-events.ts'
import { type IsDelayExpected, type JudgedRetry, type PlannedWaits, readRetriesAndWaits } from './planned.ts'

/** Summarizes the events that a handler has not finished because something failed. Times are in epoch milliseconds. */
export type HandlerStatus = {
  readonly name: string
  readonly retrying: number
  /**
   * The number of events that are deferred without using up an attempt, as after `retryLater`. It includes redriven
   * dead letters that wait for a pause. Events that wait for a rate limit or for their next page of
   * work are not included. `status` reports those in its `planned` field.
   */
  readonly waiting: number
  /**
   * How many of the waiting events are redriven dead letters that wait for a pause. Absent if there are none.
   * @hidden
   */
  readonly paused?: number
  readonly dead: number
  /**
   * How many of the dead letters are dead rows of a worker. Absent if there are none.
   * @hidden
   */
  readonly deadRows?: number
  /** How many of the dead letters have been redriven but not yet picked up by a consumer. Absent if there are none. */
  readonly redriven?: number
  readonly parked: number
  /**
   * The number of retrying or waiting events that have been unfinished for over a minute, or have failed three times.
   */
  readonly overdue: number
  /** The number of retrying or waiting events whose next attempt did not start when it was due, and that no recent pause has sent back. */
  readonly late: number
  /**
   * When the oldest retrying or waiting event began to fail or wait. If there is no such event, the time of the oldest
   * dead letter.
   */
  readonly since: number
  /** The most frequent failure reason. `example` is the id of an event that failed for this reason. */
  readonly failure: string
  readonly example: string
  /**
   * The number of different errors, if `failure` is not the only one.
   * @hidden
   */
  readonly errors?: number
  /**
   * Describes the dead letters of a handler that also has retrying or waiting events. The top-level `since`, `failure`
   * and `example` then describe only the retrying and waiting events.
   */
  readonly ofDead?: Pick<HandlerStatus, 'since' | 'failure' | 'example' | 'errors'>
  /** When the next retry is due, in epoch milliseconds. */
  readonly nextAt?: number
}

export type Failures = {
  /** The handlers that have unresolved failures, sorted by name. */
  readonly handlers: readonly HandlerStatus[]
  /** If a group only waits for the end of a pause, `pause` is the name of that pause. */
  readonly holds: readonly PausableHold[]
  /**
   * Each handler's expected backlog: events that wait for a rate limit, or for a paginated handler's next page. Absent
   * if there are none.
   */
  readonly planned?: readonly PlannedWaits[]
}

/** Returns the individual events in one handler's backlog, given the summary of that backlog. */
export type GetWaitingEvents = (waits: PlannedWaits) => readonly OpenEvent[]

/**
 * Reads the retrying events and the dead letters from each ledger's GSI of unfinished events, and summarizes them per
 * handler.
 */
export async function readFailures(
  system: CheckedSystem,
  unchecked: Unchecked,
  readingPauses: Promise<readonly PauseState[]>,
): Promise<
  Failures & {
    readonly isDelayExpected: IsDelayExpected
    readonly waitingOf: GetWaitingEvents
    readonly waitNotes: readonly Notice[]
    readonly lastLetterAt: number
    readonly items: readonly DeadItem[]
    readonly letters: readonly DeadLetter[]
  }
> {
  if (ledgers(system).length === 0) unchecked.add(NO_LEDGER)
  const [pauses, stored, ...open] = await Promise.all([
    readingPauses,
    readStoredLetters(system, { unchecked }),
    ...ledgers(system).map((ledger) => readRetriesAndWaits(ledger, unchecked)),
  ])

  const letters = withPausedHeads(stored.letters, pauses)
  const lists = open.map((one) => one.retries)
  const planned = open.flatMap((one) => [...one.planned.keys()]).sort((a, b) => a.name.localeCompare(b.name))
  const isPlanned = ({ handler, state }: DeadItem): boolean =>
    (state === 'waiting' || state === 'running') && planned.some(({ name }) => name === handler)

  const retries = Map.groupBy(lists.flat(), ({ handler }) => handler)
  // A redriven dead letter that is being retried appears both as a retry and as a dead letter. Count it only as a
  // retry.
  const retried = new Set(lists.flat().map(({ handler, id }) => `${handler} ${id}`))
  const resting = letters.filter(({ name, id }) => !retried.has(`${name} ${id}`)).map(({ item }) => item)
  const dead = Map.groupBy(
    resting.filter((item) => !isPlanned(item)),
    ({ handler }) => handler,
  )

  const names = [...new Set([...retries.keys(), ...dead.keys()])].sort()
  const now = system.clock.now()
  const items = letters.map(({ item }) => item)
  const holds = withPauses(heldGroups(letters), items, pauses)

  return {
    handlers: names.map((name) =>
      summarize(name, retries.get(name) ?? [], dead.get(name) ?? [], { pauses, holds }, now),
    ),
    lastLetterAt: resting.reduce((last, { since }) => Math.max(last, since), 0),
    items,
    letters,
    holds,
    waitNotes: open.flatMap(({ notes }) => notes),
    isDelayExpected: (source, row) => open.some(({ isDelayExpected }) => isDelayExpected(source, row)),
    waitingOf: (waits) => open.flatMap((one) => one.planned.get(waits) ?? []),
    ...omitUndefined({ planned: undefinedIfEmpty(planned) }),
  }
}

export function mainFailure(items: readonly (Retry | DeadItem)[], now: number): NonNullable<HandlerStatus['ofDead']> {
  const oldestFirst = items.toSorted((a, b) => a.since - b.since)
  const causes = [...Map.groupBy(oldestFirst, ({ reason }) => failureKind(reason)).values()]
  const { id = '', reason = '' } = causes.sort((a, b) => b.length - a.length)[0]?.[0] ?? {}
  return {
    since: oldestFirst[0]?.since ?? now,
    failure: reason,
    example: id,
    ...(causes.length > 1 && { errors: causes.length }),
  }
}

const PARKED_FOR_PAUSE = 'parked until the pause ends'

function summarize(
  name: string,
  retries: readonly JudgedRetry[],
  letters: readonly DeadItem[],
  { pauses, holds }: Pick<Failures, 'holds'> & { readonly pauses: readonly PauseState[] },
  now: number,
): HandlerStatus {
  const stateOf = (item: DeadItem): 'parked' | 'paused' | 'dead' => {
    if (item.state === 'parked') return 'parked'
    return waitsForPause(item, pauses) ? 'paused' : 'dead'
  }
  const { dead = [], parked = [], paused = [] } = Object.groupBy(letters, stateOf)
  const waiting = retries.filter(({ state }) => state === 'waiting').length
  const open = [...retries, ...paused]
  // Waiting for a pause is not an error, so it must not hide one.
  const forPause = paused.map((item) => ({ ...item, reason: PAUSED_REASON }))
  const inHolds = isParkedForPause(name, holds) ? parked.map((item) => ({ ...item, reason: PARKED_FOR_PAUSE })) : parked
  const main = mainFailure([retries, forPause, dead].find(({ length }) => length > 0) ?? inHolds, now)

  return {
    name,
    retrying: retries.length - waiting,
    waiting: waiting + paused.length,
    ...omitUndefined({ paused: paused.length || undefined }),
    dead: dead.length,
    ...omitUndefined({ redriven: dead.filter(({ redriven }) => redriven).length || undefined }),
    parked: parked.length,
    overdue: retries.filter(({ isOverdue }) => isOverdue).length,
    late: retries.filter(({ isLate }) => isLate).length,
    ...main,
    since: paused.reduce((first, { since }) => Math.min(first, since), main.since),
    ...(open.length > 0 && dead.length > 0 && { ofDead: mainFailure(dead, now) }),
    ...omitUndefined({ nextAt: retries.toSorted((a, b) => a.nextAt - b.nextAt)[0]?.nextAt }),
  }
}
