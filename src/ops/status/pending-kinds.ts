import { rowNames } from '../../table/row.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { RowSummary } from '../row-summary.ts'
import { type IndexedRow, readSummaries } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { lacksRoute, matchingRoutes } from '../wiring/unrouted.ts'

/** The pending events of one source and type. */
export type PendingKind = {
  readonly source: string
  readonly type: string
  readonly example: IndexedRow
  count: number
}

/**
 * Adds a pending row to the count for its source and type. The GSI item contains both, so no extra request is needed.
 */
export function addPending(kinds: Map<string, PendingKind>, row: IndexedRow): void {
  const names = { source: rowNames(row)?.source ?? '', type: row.type ?? '' }
  const key = JSON.stringify(names)
  const kind = kinds.get(key) ?? { ...names, example: row, count: 0 }
  kind.count += 1
  kinds.set(key, kind)
}

const MAX_READ = 100
const MAX_NAMED = 5

/**
 * Reads one example event for each source and type that matches no route, up to five. Returns an empty list if the
 * routes are unknown.
 */
export async function readUnrouted(
  system: CheckedSystem,
  kinds: readonly PendingKind[],
  routes: readonly RouteOutline[] | undefined,
): Promise<readonly RowSummary[]> {
  const unrouted = kinds.filter((kind) => routes !== undefined && matchingRoutes(kind, routes).length === 0)
  if (unrouted.length === 0) return []

  // Read the full rows, because the GSI may be stale and does not show whether `forget` has erased an event.
  const keys = unrouted.slice(0, MAX_READ).map(({ example }) => example)
  const rows = (await ifAllowed(readSummaries(system, keys), '', new Set())) ?? []
  return rows.filter((row) => lacksRoute(row, routes)).slice(0, MAX_NAMED)
}
