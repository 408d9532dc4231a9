/* The deployment settings of the relay and the sweeper, shared by the CDK constructs, `doctor` and the test kit. */

export const RELAY = {
  /** The relay needs no longer timeout, because the sweeper picks up any row that is still unsent after two minutes. */
  timeoutSeconds: 120,
  /** A batch is at most 6 MB and needs less than 256 MB of memory. The rest is for more CPU. */
  memoryMb: 512,
} as const

export const SWEEPER = {
  /**
   * Longer than the one-minute schedule, so that runs overlap and a backlog is processed without gaps. Concurrent
   * sweepers are safe.
   */
  timeoutSeconds: 75,
  /**
   * One full vCPU, to clear backlogs quickly. Without the wake-up queue, the sweeper spends its time waiting for
   * timers, so it gets the relay's smaller memory size instead.
   */
  memoryMb: 1769,
} as const

export const VERIFIER = {
  /** Shorter than the schedule interval. Overlapping runs would be safe, but would duplicate work. */
  timeoutSeconds: 600,
  memoryMb: 512,
  everyMinutes: 15,
  /** The maximum number of days that the verifier may go without completing a full scan. */
  lateDays: 2,
  /**
   * The minimum retention of outbox rows, in days. The verifier reports a still-waiting event two days before its row
   * expires, and a full scan can take another `lateDays`.
   */
  leastKeepDays: 4,
} as const

/**
 * SQS stops delivering from a queue that has `limit` messages in flight. The alarm and the CLI warn at half of that.
 */
export const IN_FLIGHT = { limit: 120_000, warning: 60_000 } as const

/**
 * The thresholds for detecting stuck messages. A queue is stuck if, in consecutive periods, it has more messages in
 * flight than its current delete rate would clear in `periods` periods. A trickle of deletes therefore does not mask
 * the stuck messages.
 */
export const STUCK = { periodMinutes: 5, periods: 4 } as const

/** The relay's internal SQS queues, keyed by the name of the setting that holds each queue's URL. */
export const HINT_QUEUES = {
  /** The batch size is 1, so that one busy group never delays another. */
  handOverQueueUrl: { name: 'hand-overs', fifo: true, batchSize: 1 },
  wakeUpQueueUrl: { name: 'wake-ups', fifo: false, batchSize: 10 },
} as const

export type HintSetting = keyof typeof HINT_QUEUES

/**
 * Returns the event source mapping's batch size for one of the relay's internal queues. With `maxConcurrency` it is
 * always 10: groups then wait for each other anyway, and a few invocations with one group each would take minutes to
 * catch up after an outage.
 */
export function hintBatchSize(setting: HintSetting, maxConcurrency: number | undefined): number {
  return maxConcurrency === undefined ? HINT_QUEUES[setting].batchSize : 10
}

/**
 * The visibility timeout of the relay's internal queues. After a crash, a message blocks its group until it is
 * redelivered, so this is only slightly longer than the relay's timeout.
 */
export const HINT_VISIBILITY_SECONDS = RELAY.timeoutSeconds + 60
