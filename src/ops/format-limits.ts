import { pluralize } from '../base/words.ts'
import type { Rate } from '../ledger/format/ledger-row.ts'
import { formatDuration } from './format.ts'

/* Formats rate limits and their backlogs for the CLI and the console. Also used in the browser. */

/** The backlog under a rate limit. Times are in epoch milliseconds. */
export type Backlog = {
  /** The number of events that are waiting for the rate limit, or are still queued or pending. */
  readonly backlog: number
  /** How many events in `backlog` are still pending in the outbox table. Absent if there are none. */
  readonly pending?: number
  /**
   * Set if `backlog` is inexact. `at most`: some queued events may not fall under this rate limit. `at least`: not all
   * events were counted.
   */
  readonly bound?: 'at most' | 'at least'
  /** When the last event of the backlog is expected to start. Absent if the backlog is empty or stalled. */
  readonly endAt?: number
  /**
   * Why the backlog is not moving. `late` means that its events did not run at the times that the rate limit had
   * reserved for them.
   */
  readonly stopped?: 'paused' | 'late'
}

/** Formats a rate limit, for example `5 runs in 1 s`. */
export function rateText({ runs, perSeconds }: Rate): string {
  return `${pluralize(runs, 'run')} in ${formatDuration(perSeconds * 1000)}`
}

/** Formats the size of a backlog, for example `at most 148`. */
export function backlogText({ backlog, bound }: Backlog): string {
  return [bound, backlog.toLocaleString('en')].filter(Boolean).join(' ')
}

/** Describes when the backlog ends, for example `in 2 h 5 min`. The caller prints "ends" before it. */
export function endText({ endAt = 0, bound, stopped }: Backlog, now: number): string {
  if (stopped !== undefined) return stopped === 'paused' ? 'after its pause' : 'at an unknown time: it is late'
  return `in ${bound === 'at most' ? 'at most ' : ''}${formatDuration(Math.max(1000, endAt - now))}`
}

/**
 * Whether an event from `listRetries` is waiting for a rate limit after a failed attempt, as opposed to waiting for its
 * first run or next page.
 */
export function failedBeforeTurn(retry: {
  readonly turn?: Rate
  readonly planned?: string
  readonly putOff?: true
}): boolean {
  return retry.turn !== undefined && (retry.planned === undefined || retry.putOff === true)
}
