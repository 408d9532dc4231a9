/* The deployment settings of the relay and the sweeper, shared by the CDK constructs, `doctor` and the test kit. */

export const RELAY = {
  /** Two minutes are enough, because after that time the sweeper picks up any row that is still unsent. */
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
   * Lambda provides one full vCPU at this size, so the sweeper clears backlogs quickly. An outbox without a wake-up
   * queue uses the relay's smaller size instead, because its sweeper mostly sleeps until timers are due.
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
   * The shortest retention of outbox rows that the verifier supports, in days. It reports an event that is still
   * unhandled two days before the row expires. Its scan can take two more days (`lateDays`) to reach that row.
   */
  leastKeepDays: 4,
} as const

/**
 * SQS stops delivering from a queue that has `limit` messages in flight. The alarm and the CLI warn at half of that.
 */
export const IN_FLIGHT = { limit: 120_000, warning: 60_000 } as const

/**
 * A queue counts as stuck if, for several periods in a row, its in-flight messages would take over 20 minutes (4
 * periods of 5 minutes) to clear at the current delete rate. Testing for zero deletes would miss a queue in which only
 * a few messages still get through.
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
 * Returns the batch size for one of the relay's internal queues. Normally each queue has its own size. If
 * `maxConcurrency` is set, the size is 10. Only a few invocations run then, and with one message each they would need
 * minutes to catch up after an outage.
 */
export function hintBatchSize(setting: HintSetting, maxConcurrency: number | undefined): number {
  return maxConcurrency === undefined ? HINT_QUEUES[setting].batchSize : 10
}

/**
 * The visibility timeout of the relay's internal queues. After a crash, a message blocks its group until it is
 * redelivered, so this is only slightly longer than the relay's timeout.
 */
export const HINT_VISIBILITY_SECONDS = RELAY.timeoutSeconds + 60
