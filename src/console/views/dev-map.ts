import { handlersSeen, linksOf, withWrites } from '../../ops/map/observed-links.ts'
import { handlersIn } from '../../ops/map/read-map.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { DevFile, SystemMap } from './api.ts'
import { readLocalTables } from './local-events.ts'

/** Builds the system map under `dev`. Its links show the event flows recorded in the ledgers. */
export async function readDevMap(system: CheckedSystem, files: readonly DevFile[]): Promise<SystemMap> {
  const { ledgerRows: rows } = await readLocalTables(system)
  const consumers = files.map(({ name, file, outline }) => {
    // Normally the consumer's code reports its handlers and event types (`outline`). If that list is not available,
    // infer the handlers and types from the consumer's ledger rows.
    const handlers = outline ? handlersIn(outline) : handlersSeen(rows.filter((row) => row.name.startsWith(`${name}/`)))
    return { name, detail: file, handlers: handlers.map((handler) => withWrites(rows, handler)) }
  })
  return { ...linksOf(rows), consumers, others: [], sampled: false, unchecked: [] }
}
