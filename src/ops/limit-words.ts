import type { Rate } from '../ledger/ledger-row.ts'
import { count, duration } from './words.ts'

/* How the command and the console write a rate limit and its backlog. This file also runs in the browser. */

/** The backlog under a rate limit. Times are in ms since 1970. */
export type Backlog = {
  /** The events that wait for a turn, and those that are still queued or pending. */
  readonly backlog: number
  /** Those of `backlog` that are still pending in the outbox table. Absent if there are none. */
  readonly pending?: number
  /** `at most`: it is not known whether all queued events need a turn in the same line. `at least`: not all were counted. */
  readonly bound?: 'at most' | 'at least'
  /** When the last of them starts. Absent if there are none, or if they do not move. */
  readonly endAt?: number
  /** Why they do not move. `late`: events were not run at their turn. */
  readonly stopped?: 'paused' | 'late'
}

/** For example `5 runs in 1 s`. */
export function rateText({ runs, perSeconds }: Rate): string {
  return `${count(runs, 'run')} in ${duration(perSeconds * 1000)}`
}

/** For example `at most 148`. */
export function backlogText({ backlog, bound }: Backlog): string {
  return [bound, backlog.toLocaleString('en')].filter(Boolean).join(' ')
}

/** Follows the word "ends". For example `in 2 h 5 min`. */
export function endText({ endAt = 0, bound, stopped }: Backlog, now: number): string {
  if (stopped !== undefined) return stopped === 'paused' ? 'after its pause' : 'at an unknown time: it is late'
  return `in ${bound === 'at most' ? 'at most ' : ''}${duration(Math.max(1000, endAt - now))}`
}

/** For an item of `listRetries`: whether it has failed, and its retry waits for a turn. */
export function failedBeforeTurn(retry: {
  readonly turn?: Rate
  readonly planned?: string
  readonly putOff?: true
}): boolean {
  return retry.turn !== undefined && (retry.planned === undefined || retry.putOff === true)
}
