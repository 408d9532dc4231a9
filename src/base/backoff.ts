/** How long to wait between attempts. */
export type Backoff = {
  /** The delay after the first failed attempt. It doubles after each further failure. 0–86,400 seconds. Default: 5. */
  readonly firstSeconds: number
  /** The longest delay. 0–86,400 seconds. Default: 300, or `firstSeconds` if that is longer. */
  readonly capSeconds: number
  /**
   * Shortens each delay at random, by up to half, so that events are not all retried at the same time. Default: false.
   */
  readonly jitter?: boolean
}

/** 5 s, doubling with each failure, up to 5 minutes. */
export const DEFAULT_BACKOFF: Backoff = { firstSeconds: 5, capSeconds: 300 }

/** Attempts before an event becomes a dead letter. 1–100. */
export const DEFAULT_MAX_ATTEMPTS = 8

/**
 * The cap on the backoff exponent. 17 doublings are enough to get from 1 second to the longest allowed delay, 86,400
 * seconds.
 */
const MAX_DOUBLINGS = 17

/**
 * Returns the seconds to wait after a failed attempt: `min(cap, first × 2^(attempts - 1))`, so 5, 10, 20 … 300 by
 * default. `attempts` is the number of failed attempts so far, starting at 1.
 */
export function retryBackoff(attempts: number, { firstSeconds, capSeconds }: Backoff = DEFAULT_BACKOFF): number {
  // Cap the exponent, because `2 ** 1024` is Infinity, and multiplying that by a `firstSeconds` of 0 gives NaN.
  // `attempts` can get that high if it is the receive count on a queue without a dead-letter queue.
  return Math.min(capSeconds, firstSeconds * 2 ** Math.min(attempts - 1, MAX_DOUBLINGS))
}

/**
 * After this many deliveries of a message, its redelivery delay starts to grow beyond the usual 300 s cap. Otherwise a
 * message that waits for days would reach the `maxReceiveCount` of 1,000, and SQS would move it to the dead-letter
 * queue.
 */
export const MANY_RECEIVES = 100
const LONGEST_WAIT_SECONDS = 12 * 3600

/**
 * Returns the redelivery delay, in seconds, for a message that has to wait although no handler has failed: 5 s,
 * doubling up to 300 s. From the 100th delivery on, each delay is 1 % longer than the previous one, up to 12 hours.
 * This results in 471 deliveries during SQS's retention period of 14 days.
 */
export function waitSeconds(receiveCount: number): number {
  const growth = 1.01 ** Math.min(Math.max(0, receiveCount - MANY_RECEIVES), 1000)
  return Math.min(LONGEST_WAIT_SECONDS, retryBackoff(receiveCount) * growth)
}

/**
 * Returns the redelivery delay, in seconds, for a message that the consumer puts back in the queue unprocessed, so that
 * other groups can run first. The delay is normally 0. From the 100th delivery on, the message is delayed, so that it
 * does not reach `maxReceiveCount` and move to the DLQ.
 */
export function yieldSeconds(receiveCount: number): number {
  return receiveCount < MANY_RECEIVES ? 0 : waitSeconds(receiveCount)
}

/**
 * Returns a short retry delay in milliseconds, using exponential backoff with full jitter: from 0 to `min(capMs,
 * firstMs × 2^(tries - 1))`.
 */
export function jitter(tries: number, random: () => number, { firstMs = 25, capMs = 1000 } = {}): number {
  return random() * Math.min(capMs, firstMs * 2 ** (tries - 1))
}
