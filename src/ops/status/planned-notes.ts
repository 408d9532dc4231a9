import { pluralize } from '../../base/words.ts'
import { MAX_RETENTION_FRACTION } from '../../message/retention.ts'
import { commandLine } from '../command-line.ts'
import { formatDuration, formatTime } from '../format.ts'
import { rateText } from '../format-limits.ts'
import type { InternalConcern, Notice } from '../notice.ts'
import { consumerPart } from '../system.ts'
import { appliesTo } from '../wiring/heirs.ts'
import { READ_LOG } from './function-logs.ts'
import { joinWaits, limitBacklogOf } from './limit-backlogs.ts'
import type { LimitStatus } from './limits.ts'
import type { PlannedWaits } from './planned.ts'
import type { StatusFacts } from './status-facts.ts'

/*
 * Decides how `status` reports events that wait for a rate limit or for their next page of work. A backlog that drains
 * on schedule is only an informational note. It is reported as a problem if it has stalled, if most calls fail, or if
 * messages will expire before it drains.
 */

/**
 * The repair command that messages suggest. It needs `--after-seconds 0`, because `verify` leaves out the last few
 * hours by default.
 */
export const REPAIR = '`verify` with --after-seconds 0 --repair'
export const IF_RENAMED =
  'If you have renamed, split or removed the handler for good, instead follow "Rename a handler", "Split a handler" or "Remove a handler" in docs/guides/changes.md, from the step after the deployment'

export function judgePlanned({ at, pauses, planned = [], limits = [] }: StatusFacts): {
  readonly concerns: readonly InternalConcern[]
  readonly notes: readonly Notice[]
} {
  const concerns: InternalConcern[] = []
  const notes: Notice[] = []
  const isPaused = ({ name }: PlannedWaits): boolean => pauses.some((pause) => appliesTo(pause, name))
  const sharesQueueWithPause = ({ name }: PlannedWaits): boolean =>
    pauses.some((pause) => consumerPart(pause.name) === consumerPart(name))

  for (const waits of planned) {
    const { failed, putOff } = waits
    const command = commandLine('list', [], { state: 'retrying', handler: waits.name })
    if (failed?.isMost && !isPaused(waits)) {
      const text = `most calls of ${waits.name} fail. ${failedText(waits)}`
      concerns.push({ kind: 'retrying', text, since: failed.since, command })
    } else if (failed !== undefined && failed.count !== failed.putOff)
      notes.push({ kind: 'failed-waits', text: `${waits.name}: ${failedText(waits)}` })

    if (putOff !== undefined) {
      const reason = failed !== undefined && failed.count === failed.putOff ? ` Reason: ${failed.failure}` : ''
      const text = `${waits.name} has put off ${pluralize(putOff, 'event')} without using up an attempt, as after retryLater. Each needs a new turn.${reason}`
      notes.push({ kind: 'put-off', text })
    }
  }

  // While a limit changes, a handler's events wait under the old and the new one. Report them together.
  for (const [first, ...others] of Map.groupBy(planned, (one) => limitBacklogOf(limits, one) ?? one).values()) {
    if (first === undefined) continue
    const limitStatus = limitBacklogOf(limits, first)
    const waits = limitStatus === undefined ? first : joinWaits(first, others, limitStatus.limit)
    if (isPaused(waits)) notes.push({ kind: 'planned', text: `${waitText(waits)}. Nothing runs until its pause ends.` })
    else if (limitStatus?.starvedSince !== undefined) concerns.push(aboutStarved(limitStatus, at))
    else if (waits.late > 0) concerns.push(aboutLate(waits, at))
    else if (limitStatus?.tooLate !== undefined) concerns.push(aboutTooLate(waits, limitStatus, at))
    else notes.push(aboutPlan(waits, limitStatus, at, sharesQueueWithPause(waits)))
  }

  for (const limitStatus of limits.filter(({ faster, starvedSince }) => faster && starvedSince === undefined))
    notes.push({ kind: 'different-limits', text: `${differenceText(limitStatus)}.` })

  return { concerns, notes }
}

function differenceText({ name, limit, faster = { name, limit } }: LimitStatus): string {
  return `The rate limit ${limit.name} is ${rateText(limit)} in ${name}, but ${rateText(faster.limit)} in ${faster.name}. While ${faster.name} is busy, ${name} cannot run. Give both the same runs and perSeconds, or different names`
}

function aboutStarved(limitStatus: LimitStatus, now: number): InternalConcern {
  const { name, starvedSince: since = now } = limitStatus
  return {
    kind: 'late',
    text: `${name} has missed its turns for ${formatDuration(now - since)}. ${differenceText(limitStatus)}`,
    since,
  }
}

function failedText({ failed, capped }: PlannedWaits): string {
  const events = `${capped ? 'At least ' : ''}${pluralize(failed?.count ?? 0, 'event has', 'events have')}`
  return `${events} failed, and each retry waits for its turn: ${failed?.failure}`
}

function waitText({ name, limit, capped, count: events }: PlannedWaits): string {
  const many = `${capped ? 'at least ' : ''}${pluralize(events, 'event')}`
  if (limit === undefined) return `${name} is writing the pages of ${many}`
  const which = limit.name === name ? 'its rate limit' : `the rate limit ${limit.name}`
  return `${name} has ${many} waiting for a turn under ${which} (${rateText(limit)})`
}

function aboutPlan(waits: PlannedWaits, limitStatus: LimitStatus | undefined, now: number, hasPause: boolean): Notice {
  const { pages, example } = waits
  const text = [
    `${waitText(waits)}.`,
    ...(limitStatus === undefined ? [] : [endOf(waits, limitStatus, now, hasPause)]),
  ].join(' ')
  if (pages === undefined) return { kind: 'planned', text }
  const command = commandLine('show', [example])
  return { kind: 'planned', text: `${text} This one has written ${pluralize(pages, 'page')}:`, command }
}

function endOf(
  waits: PlannedWaits,
  { backlog, pending, bound, endAt = 0, givenUpAfterMs }: LimitStatus,
  now: number,
  hasPause: boolean,
): string {
  const end = `at about ${formatTime(endAt)}, in ${formatDuration(endAt - now)}.`
  if (backlog === waits.count) return `The last turn is ${end}`

  const all =
    givenUpAfterMs === undefined || pending !== undefined
      ? `In all, ${pluralize(backlog, 'event')} wait`
      : `Its queue has ${pluralize(backlog, 'message')}${bound === 'at most' ? ' that may be for it' : ''}`
  if (bound === undefined) return `${all}, so the backlog ends ${end}`
  // The messages of a paused handler fill the same queue, and need no turn.
  const risk =
    !hasPause && endAt - now > (givenUpAfterMs ?? endAt) ? ' The last ones would then become dead letters.' : ''
  return `${all}. If all of them need a turn with the same key, the backlog ends ${end}${risk}`
}

function aboutTooLate(waits: PlannedWaits, limitStatus: LimitStatus, now: number): InternalConcern {
  const { tooLate = 0, givenUpAfterMs = 0, endAt = now } = limitStatus
  const text = `${waitText(waits)}. Its backlog ends in ${formatDuration(endAt - now)}, but its queue keeps a message for only ${formatDuration(givenUpAfterMs / MAX_RETENTION_FRACTION)}. So at least ${pluralize(tooLate, 'event becomes a dead letter', 'events become dead letters')}, ${formatDuration(givenUpAfterMs)} after being sent. Deploy a higher limit, or redrive afterwards`
  return { kind: 'queue', text, since: waits.since }
}

function aboutLate({ name, limit, late, capped, nextAt, failed }: PlannedWaits, now: number): InternalConcern {
  const events = `${capped ? 'at least ' : ''}${pluralize(late, 'event')}`
  const what =
    limit === undefined
      ? `has not gone on with the pages of ${events}`
      : `has not run ${events} at their turn under the rate limit ${limit.name}`
  const text = `${name} ${what}, for ${formatDuration(now - nextAt)}: its function is behind, is throttled or does not start, or the messages are gone, as after a purge (then use ${REPAIR}). ${IF_RENAMED}`
  const failure = failed === undefined ? '' : `. Earlier calls have failed: ${failed.failure}`
  return {
    kind: 'late',
    text: `${text}${failure}. ${READ_LOG}`,
    since: nextAt,
    command: 'doctor',
    logOf: { handler: name },
  }
}
