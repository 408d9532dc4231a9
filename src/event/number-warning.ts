import type { Logger } from '../base/telemetry.ts'
import type { DecodedBody } from './codec.ts'
import type { LargeNumberPolicy, LargeNumbers } from './read-json.ts'

/**
 * The loggers that have already received the warning below, so that it is logged only once. Consumers and workers that
 * use the default logger share one entry.
 */
const warned = new WeakSet<object>()

const WARNING =
  "a number in an event has more digits than JavaScript keeps, so your handler gets it as text; set largeNumbers to 'string', 'bigint' or 'round' to choose"

/**
 * Returns how to parse numbers that JavaScript would round. If the user has not set `largeNumbers`, they are parsed as
 * strings, and `gaveText` becomes true so that the caller can log a warning.
 */
export function watchNumbers(largeNumbers: LargeNumbers | undefined): {
  policy: LargeNumberPolicy
  gaveText: boolean
} {
  const asText = (digits: string): string => {
    watch.gaveText = true
    return digits
  }
  const watch = { policy: largeNumbers ?? asText, gaveText: false }
  return watch
}

/**
 * Warns that a handler received a large number as a string, so that `+` would concatenate instead of adding.
 *
 * The warning is written to `logger`, and normally only once per process. `configured`, the logger from the user's
 * options, serves as the key for remembering that, because it lives as long as the process.
 */
export function warnOfNumberAsString(logger: Logger, configured: Logger | undefined, content: DecodedBody): void {
  const key = configured ?? warned
  if (!content.ok || warned.has(Object(key))) return
  warned.add(Object(key))
  logger.warn(WARNING, { type: content.event.type.slice(0, 128), option: 'largeNumbers' })
}
