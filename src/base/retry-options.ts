import { type Backoff, DEFAULT_BACKOFF, DEFAULT_MAX_ATTEMPTS } from './backoff.ts'
import { omitUndefined } from './members.ts'
import { checkOptions, checkRange, checkType, type Range } from './options.ts'

/** The longest time from a claim to the end of its lease. */
export const LONGEST_LEASE_MS = 3_600_000

/** The allowed ranges and defaults of options that several functions accept. */
export const RANGES = {
  leaseSeconds: { min: 1, max: LONGEST_LEASE_MS / 1000, default: 60, unit: 'seconds' },
  maxAttempts: { min: 1, max: 100, default: DEFAULT_MAX_ATTEMPTS, unit: 'attempts' },
} as const satisfies Record<string, Range>

const DELAY = { min: 0, max: 86_400, unit: 'seconds' }
const BACKOFF = { firstSeconds: true, capSeconds: true, jitter: true } satisfies Record<keyof Backoff, true>

/**
 * Validates the retry backoff options and fills in their defaults. Throws `INVALID_SETTING` if a delay is out of range.
 */
export function checkBackoff(backoff: Partial<Backoff> = {}): Backoff {
  checkOptions('backoff', backoff, BACKOFF)
  const { jitter } = backoff
  checkType('backoff.jitter', jitter, 'boolean')

  const firstSeconds = checkRange('backoff.firstSeconds', backoff.firstSeconds, {
    ...DELAY,
    default: DEFAULT_BACKOFF.firstSeconds,
  })
  const cap = { ...DELAY, default: Math.max(firstSeconds, DEFAULT_BACKOFF.capSeconds) }
  return {
    firstSeconds,
    capSeconds: checkRange('backoff.capSeconds', backoff.capSeconds, cap),
    ...omitUndefined({ jitter }),
  }
}
