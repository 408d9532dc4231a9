import type { Rate } from '../../ledger/format/ledger-row.ts'
import { count, duration } from '../../ops/words.ts'

/**
 * Describes a rate limit, as in `the rate limit mail/send allows 50 runs in 1 s`. This file also runs in the browser.
 */
export function limitText({ name, runs, perSeconds }: Rate): string {
  return `the rate limit ${name} allows ${count(runs, 'run')} in ${duration(perSeconds * 1000)}`
}
