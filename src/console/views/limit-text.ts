import { pluralize } from '../../base/words.ts'
import { formatDuration } from '../../ops/format.ts'
import type { Rate } from '../../ops/planned-waits.ts'

/**
 * Describes a rate limit, as in `the rate limit mail/send allows 50 runs in 1 s`. This file also runs in the browser.
 */
export function limitText({ name, runs, perSeconds }: Rate): string {
  return `the rate limit ${name} allows ${pluralize(runs, 'run')} in ${formatDuration(perSeconds * 1000)}`
}
