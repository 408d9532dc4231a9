/* How relay and sweeper are deployed. Constructs, `doctor` and the test kit all take these values from here. */

export const RELAY = {
  /** Two minutes after a row was written, the sweeper may send it too. So the relay needs no more time. */
  timeoutSeconds: 120,
  /** A batch is at most 6 MB and needs less than 256 MB of memory. The rest is for more CPU. */
  memoryMb: 512,
} as const

export const SWEEPER = {
  /** Longer than the minute between two runs, so that no moment is without a sweeper that has work. Two at once are safe. */
  timeoutSeconds: 75,
  /** A whole core, for backlogs. Without wake-ups it gets the relay's memory, because it then waits for timers. */
  memoryMb: 1769,
} as const

export const VERIFIER = {
  /** Less than the time between two runs. Two at once are safe, but one of them works in vain. */
  timeoutSeconds: 600,
  memoryMb: 512,
  everyMinutes: 15,
  /** So long may it go without a whole pass. */
  lateDays: 2,
  /** A waiting event is reported two days before its row expires, and a pass may take `lateDays`. */
  leastKeepDays: 4,
} as const

/** At `limit` messages in flight, a queue delivers no more. Alarm and commands warn at half of that. */
export const IN_FLIGHT = { limit: 120_000, warning: 60_000 } as const

/**
 * The messages of a queue are stuck if, period after period, more are in flight than it would delete in `periods` at its
 * current rate. So a few that it deletes do not hide the others.
 */
export const STUCK = { periodMinutes: 5, periods: 4 } as const

/** The relay's own queues, by the setting that has their URL. */
export const HINT_QUEUES = {
  /** One message at a time, so that a group waits for no other. */
  handOverQueueUrl: { name: 'hand-overs', fifo: true, batchSize: 1 },
  wakeUpQueueUrl: { name: 'wake-ups', fifo: false, batchSize: 10 },
} as const

export type HintSetting = keyof typeof HINT_QUEUES

/**
 * The batch size of a queue's mapping. With a `maxConcurrency`, groups wait for each other anyway. Then a few invocations
 * with one group each would need minutes to catch up after an outage.
 */
export function hintBatchSize(setting: HintSetting, maxConcurrency: number | undefined): number {
  return maxConcurrency === undefined ? HINT_QUEUES[setting].batchSize : 10
}

/** A hint comes again only after a crash, and holds up its group until then. So this is little more than the relay's time. */
export const HINT_VISIBILITY_SECONDS = RELAY.timeoutSeconds + 60
