/** How long to wait between attempts. */
export type Backoff = {
  /** The delay after the first failed attempt. It doubles with each further one. 0–86,400 seconds. Default: 5. */
  readonly firstSeconds: number
  /** The longest delay. 0–86,400 seconds. Default: 300, or `firstSeconds` if that is longer. */
  readonly capSeconds: number
  /** Shortens each delay at random, by up to half, so that events do not all come back at once. Default: false. */
  readonly jitter?: boolean
}

/** 5 s, doubling with each failure, up to 5 minutes. */
export const DEFAULT_BACKOFF: Backoff = { firstSeconds: 5, capSeconds: 300 }

/** Attempts before an event becomes a dead letter. 1–100. */
export const DEFAULT_MAX_ATTEMPTS = 8

/** Enough to get from 1 second to the longest delay that is allowed. */
const MAX_DOUBLINGS = 17

/**
 * Seconds to wait after a failed attempt: `min(cap, first × 2^(attempts - 1))`, so 5, 10, 20 … 300 by default.
 * `attempts`: how many have failed, from 1.
 */
export function retryBackoff(attempts: number, { firstSeconds, capSeconds }: Backoff = DEFAULT_BACKOFF): number {
  // Without a dead-letter queue, SQS may deliver a message more than 1,024 times. 2^1024 is infinity, and 0 × infinity
  // is NaN.
  return Math.min(capSeconds, firstSeconds * 2 ** Math.min(attempts - 1, MAX_DOUBLINGS))
}

/**
 * From this delivery on, each wait is longer, because SQS moves a message to the dead-letter queue after 1,000
 * deliveries.
 */
const MANY_RECEIVES = 100
const LONGEST_WAIT_SECONDS = 12 * 3600

/**
 * Seconds until a message is delivered again if no handler has failed: 5 s, doubling up to 300 s. From the 100th
 * delivery on, each wait is 1 % longer than the last one, up to 12 hours. That makes 471 deliveries in the 14 days for
 * which SQS keeps a message.
 */
export function waitSeconds(receiveCount: number): number {
  const growth = 1.01 ** Math.min(Math.max(0, receiveCount - MANY_RECEIVES), 1000)
  return Math.min(LONGEST_WAIT_SECONDS, retryBackoff(receiveCount) * growth)
}

/**
 * Seconds until a message is delivered again that was only returned to make room for others: 0 before the 100th
 * delivery.
 */
export function yieldSeconds(receiveCount: number): number {
  return receiveCount < MANY_RECEIVES ? 0 : waitSeconds(receiveCount)
}

/** A short random delay for calls that collide, in milliseconds: from 0 to `min(capMs, firstMs × 2^(tries - 1))`. */
export function jitter(tries: number, random: () => number, { firstMs = 25, capMs = 1000 } = {}): number {
  return random() * Math.min(capMs, firstMs * 2 ** (tries - 1))
}
