import type { Clock } from '../clock.ts'
import { scaledClock as createScaledClock, type TimeScale } from '../testing/clocks.ts'
import type { FilterPattern } from '../testing/lambda/event-filter.ts'
import { RELAY_FILTER as FILTER } from '../testing/start-parts.ts'

/** @deprecated `aws.startRelay` sets this filter. */
export const RELAY_FILTER: FilterPattern = FILTER

/** @deprecated Use the `clock` of `startLocalAws({ speed })` or `connectLocalAws()`. */
export function scaledClock(scale: TimeScale): Clock {
  return createScaledClock(scale)
}
