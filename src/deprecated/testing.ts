import type { Clock } from '../base/clock.ts'
import { scaledClock as createScaledClock, type TimeScale } from '../testing/clocks.ts'
import { relayFilter } from '../testing/kit/start-parts.ts'
import type { FilterPattern } from '../testing/lambda/event-filter.ts'

/** @deprecated `aws.startRelay` sets this filter. */
export const RELAY_FILTER: FilterPattern = relayFilter(false)

/** @deprecated Use the `clock` of `startLocalAws({ speed })` or `connectLocalAws()`. */
export function scaledClock(scale: TimeScale): Clock {
  return createScaledClock(scale)
}
