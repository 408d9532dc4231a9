import { checkShortName } from '../../base/handler-names.ts'
import { checkOptions, checkRange, checkType } from '../../base/options.ts'
import type { Event } from '../../event/event.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'

/**
 * Limits how often a handler is called, across all processes. Every call counts, including retries and each page of a
 * paginated job. Events over the limit are delayed, never dropped.
 */
export type RateLimit<Limited extends Event = Event> = {
  /**
   * How many handler calls may start in each period of `perSeconds`. They are spread evenly over the period. The rate
   * can be at most 500 per second.
   */
  readonly runs: number
  /** The period: 1–86,400 seconds. */
  readonly perSeconds: number
  /**
   * Handlers that use the same name here share one limit, even across consumers, provided that they use the same ledger
   * table. They also share its backlog, so bulk work can delay an urgent handler. 1–64 letters,
   * digits, `.`, `_` and `-`. Default: the handler has its own limit.
   */
  readonly name?: string
  /**
   * Applies the limit separately to each value that this function returns, such as a tenant id. Events without a value
   * share one limit. The function gets a copy of the event. If it throws, the attempt fails. Default: one limit for
   * all events.
   */
  readonly key?: (event: Limited) => string | number | bigint | null | undefined
}

export const RATE_LIMIT_OPTIONS = { runs: true, perSeconds: true, name: true, key: true } satisfies Record<
  keyof RateLimit,
  true
>
const PERIOD = { min: 1, max: 86_400, default: 0, unit: 'seconds' }
/**
 * The highest rate allowed. Every handler call updates the same counter item, and DynamoDB supports at most 1,000
 * writes per second to one item.
 */
const MAX_PER_SECOND = 500

/** Fills in a rate limit's name, which defaults to `consumer/handler`. */
export function rateNamed(handler: string, { name = handler, runs, perSeconds }: Omit<RateLimit, 'key'>): Rate {
  return { name, runs, perSeconds }
}

/** Throws `INVALID_SETTING` if the `rateLimit` option is invalid. */
export function checkRateLimit(limit: RateLimit<never>): void {
  checkOptions('rateLimit', limit, RATE_LIMIT_OPTIONS)
  const { runs = 0, perSeconds = 0, name, key } = limit
  checkRange('rateLimit.perSeconds', perSeconds, PERIOD)
  checkRange('rateLimit.runs', runs, { min: 1, max: MAX_PER_SECOND * perSeconds, default: 0, unit: 'runs' })
  if (name !== undefined) checkShortName('rateLimit.name', name)
  checkType('rateLimit.key', key, 'function')
}
