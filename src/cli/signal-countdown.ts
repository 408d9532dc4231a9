import type { ResumptionStep } from '../ops/stored-messages/resumption.ts'

/*
 * How long may a command continue after Ctrl-C or SIGTERM? All times count from the signal.
 *
 *   1. Each request gets 3 s. That leaves time for a last write, such as a replay's checkpoint.
 *   2. From the *cut-off*, normally at 8.5 s, every request fails. The command can then still report what it has done.
 *   3. The command is ended 0.5 s after the cut-off, but not before 9 s.
 *
 * `discard` and `forget` remove dead letters that hold a group, and must then resume these groups. So the steps of
 * this resuming move the cut-off:
 *
 *   step       the cut-off
 *   held       moves to 5 s, so that other work ends early and leaves time for the resuming
 *   resuming   returns to at least 8.5 s. Each successful response now puts it at least 6 s ahead, until a request fails
 *   resumed    is put at least 6 s ahead, because one more group is done. Successful responses count again
 *   ended      is at least 8.5 s, and responses no longer move it
 */

const LAST_REQUEST_MS = 3000
/** How long a command gets to end by itself. */
export const ENDING_MS = 9000
const REPORT_MS = 500
const NORMAL_CUT_OFF_MS = ENDING_MS - REPORT_MS
const EARLY_CUT_OFF_MS = 5000
const AFTER_PROGRESS_MS = 2 * LAST_REQUEST_MS

export type Countdown = {
  /** The time since the signal. It stays 0 until there is one. */
  elapsedMs: number
  cutOffMs: number
  /** Whether a successful response counts as progress of the resuming, which takes several requests for each group. */
  countsResponses: boolean
  /** The actions of the requests that the CLI has failed, such as `SendMessageBatch`. */
  readonly failedActions: Set<unknown>
}

export function createCountdown(): Countdown {
  return { elapsedMs: 0, cutOffMs: NORMAL_CUT_OFF_MS, countsResponses: false, failedActions: new Set() }
}

/** Rule 1: the deadline of a wait that begins now. A wait that begins before the signal has until 3 s after it. */
export function newDeadline({ elapsedMs }: Countdown): number {
  return elapsedMs + LAST_REQUEST_MS
}

/** A retry gets no new time, because three attempts to send would leave none for a replay's checkpoint. */
export function requestDeadline(countdown: Countdown, action: unknown): number {
  const isRetry = countdown.failedActions.has(action)
  return isRetry ? LAST_REQUEST_MS : newDeadline(countdown)
}

/** Rule 2. */
export function isPastCutOff({ elapsedMs, cutOffMs }: Countdown): boolean {
  return elapsedMs >= cutOffMs
}

/** Rule 3. */
export function hasRunOut({ elapsedMs, cutOffMs }: Countdown): boolean {
  return elapsedMs >= Math.max(ENDING_MS, cutOffMs + REPORT_MS)
}

export function noteStep(countdown: Countdown, step: ResumptionStep): void {
  if (step === 'held') countdown.cutOffMs = EARLY_CUT_OFF_MS
  else postponeCutOff(countdown, NORMAL_CUT_OFF_MS)
  if (step === 'resumed') noteProgress(countdown)

  const isResuming = step === 'resuming' || step === 'resumed'
  countdown.countsResponses = isResuming
  // The next group's requests are new ones, and not retries of those that have failed.
  if (isResuming) countdown.failedActions.clear()
}

export function noteSuccess(countdown: Countdown): void {
  if (countdown.countsResponses) noteProgress(countdown)
}

/** Responses stop counting. Otherwise those of DynamoDB would keep the command waiting for a silent SQS. */
export function noteFailure(countdown: Countdown): void {
  countdown.countsResponses = false
}

function noteProgress(countdown: Countdown): void {
  postponeCutOff(countdown, countdown.elapsedMs + AFTER_PROGRESS_MS)
}

function postponeCutOff(countdown: Countdown, toMs: number): void {
  countdown.cutOffMs = Math.max(countdown.cutOffMs, toMs)
}
