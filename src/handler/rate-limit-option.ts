import { checkOptions, checkShortName, checkType, inRange } from '../base/options.ts'
import type { Event } from '../event/event.ts'
import type { Rate } from '../ledger/ledger-row.ts'

/** Limits how often a handler starts, in all processes together. Retries and pages count. Events wait: none is dropped. */
export type RateLimit<Limited extends Event = Event> = {
  /** How many runs may start in `perSeconds`. They are spread evenly. At most 500 for each second. */
  readonly runs: number
  /** The period: 1–86,400 seconds. */
  readonly perSeconds: number
  /**
   * Handlers with the same name and ledger share the limit, also in different consumers. 1–64 letters, digits, `.`, `_` and
   * `-`. Default: the handler has a limit of its own.
   */
  readonly name?: string
  /**
   * Each value has the whole limit for itself, for example each tenant. Events without a value share one. If it throws, the
   * attempt fails. Default: one limit for all events.
   */
  readonly key?: (event: Limited) => string | number | bigint | null | undefined
}

const OPTIONS = { runs: true, perSeconds: true, name: true, key: true } satisfies Record<keyof RateLimit, true>
const PERIOD = { min: 1, max: 86_400, default: 0, unit: 'seconds' }
/** Each start writes one item, and DynamoDB writes an item at most 1,000 times in a second. */
const MAX_PER_SECOND = 500

/** A limit without a name has that of its `consumer/handler`. */
export function rateNamed(handler: string, { name = handler, runs, perSeconds }: Omit<RateLimit, 'key'>): Rate {
  return { name, runs, perSeconds }
}

/** Throws `INVALID_SETTING` for a wrong option. */
export function checkRateLimit(limit: RateLimit<never>): void {
  checkOptions('rateLimit', limit, OPTIONS)
  const { runs = 0, perSeconds = 0, name, key } = limit
  inRange('rateLimit.perSeconds', perSeconds, PERIOD)
  inRange('rateLimit.runs', runs, { min: 1, max: MAX_PER_SECOND * perSeconds, default: 0, unit: 'runs' })
  if (name !== undefined) checkShortName('rateLimit.name', name)
  checkType('rateLimit.key', key, 'function')
}
