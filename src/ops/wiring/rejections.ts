import { MALFORMED, NO_ROUTE } from '../../base/stored-texts.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { RowSummary } from '../row-summary.ts'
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
