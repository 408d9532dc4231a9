import { MALFORMED, NO_ROUTE } from '../../base/stored-texts.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { RowSummary } from '../row-summary.ts'
import { readRoutes } from '../store/dynamo-routes.ts'
import type { CheckedSystem } from '../system.ts'
import { undefinedIfEmpty } from '../unchecked.ts'
import { matchingRoutes } from './unrouted.ts'

/** Whether the row is a dead letter because a destination has rejected its event. */
export function isRejected({ state, origin, failure }: RowSummary): boolean {
  const isOfRelay = state === 'dead' && origin === undefined && failure !== undefined
  return isOfRelay && failure !== NO_ROUTE && !failure.startsWith(MALFORMED)
}

/**
 * Returns the destinations that have not accepted a rejected event. A dead row stores only those that have, so the
 * others come from the current routes. Returns undefined for any other row, and if the routes are unknown.
 */
export function notAcceptedBy(row: RowSummary, routes: readonly RouteOutline[] = []): readonly string[] | undefined {
  if (!isRejected(row)) return undefined
  const names = new Set(matchingRoutes(row, routes).flatMap(({ to }) => to.map(({ name }) => name)))
  return undefinedIfEmpty([...names].filter((name) => !row.accepted.includes(name)))
}

/** Returns a form of {@link notAcceptedBy} that reads the routes once, when a row needs them. If that fails, they are unknown. */
export function createRejectionLookup(
  system: CheckedSystem,
): (row: RowSummary) => Promise<readonly string[] | undefined> {
  let routes: ReturnType<typeof readRoutes> | undefined
  return async (row) => {
    if (!isRejected(row)) return undefined
    routes ??= readRoutes(system).catch(() => undefined)
    return notAcceptedBy(row, await routes)
  }
}
