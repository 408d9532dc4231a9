import type { Logger } from '../base/telemetry.ts'
import type { DecodedBody } from './codec.ts'
import type { LargeNumbers, NumberReading } from './read-json.ts'

/** The loggers that have got the warning. Consumers and workers without a logger of their own share one. */
const warned = new WeakSet<object>()

const WARNING =
  "a number in an event has more digits than JavaScript keeps, so your handler gets it as text; set largeNumbers to 'string', 'bigint' or 'round' to choose"

/** Notices whether a number becomes text although `largeNumbers` is not set. */
export function watchNumbers(largeNumbers: LargeNumbers | undefined): { reading: NumberReading; gaveText: boolean } {
  const asText = (digits: string): string => {
    watch.gaveText = true
    return digits
  }
  const watch = { reading: largeNumbers ?? asText, gaveText: false }
  return watch
}

/**
 * Warns once that a number has become text: a handler that adds it would join texts. `configured` is the logger in the
 * options, which stays the same for the whole process.
 */
export function warnOfText(logger: Logger, configured: Logger | undefined, content: DecodedBody): void {
  const key = configured ?? warned
  if (!content.ok || warned.has(Object(key))) return
  warned.add(Object(key))
  logger.warn(WARNING, { type: content.event.type.slice(0, 128), option: 'largeNumbers' })
}
