import { safeInstruments } from '../base/telemetry.ts'
import { overlappingNames } from '../deployment/overlapping-routes.ts'
import { compileRoutes, namesByFifoResource } from '../destination/destinations.ts'
import type { RelayOptions } from './run.ts'

const OVERLAP =
  'routes to one FIFO resource overlap, so it drops the second message; let each event match only one name'

/**
 * Warns if one event can go to two names of one FIFO resource. The sweeper does this for both functions, because it has
 * the same routes, and its cold start delays no event.
 */
export function logOverlaps(options: RelayOptions): void {
  const { publishers, outline } = compileRoutes(options.routes)
  for (const names of namesByFifoResource(publishers, options.region)) {
    const destinations = overlappingNames(outline, names)
    if (destinations.length > 0) safeInstruments(options).logger.warn(OVERLAP, { destinations })
  }
}
