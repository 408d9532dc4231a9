import { handlersSeen, linksOf, withWrites } from '../../ops/map/observed-links.ts'
import { handlersIn } from '../../ops/map/read-map.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { DevFile, SystemMap } from './api.ts'
import { readLocalTables } from './local-events.ts'

/** Builds the system map under `dev`. Its links show the event flows recorded in the ledgers. */
export async function readDevMap(system: CheckedSystem, files: readonly DevFile[]): Promise<SystemMap> {
  const { ledgerRows: rows } = await readLocalTables(system)
  const consumers = files.map(({ name, file, outline }) => {
    // Normally the consumer's code declares its handlers and event types (`outline`). If it does not, infer them from
    // the ledger rows of the events that it has handled.
    const handlers = outline ? handlersIn(outline) : handlersSeen(rows.filter((row) => row.name.startsWith(`${name}/`)))
    return { name, detail: file, handlers: handlers.map((handler) => withWrites(rows, handler)) }
  })
  return { ...linksOf(rows), consumers, others: [], sampled: false, unchecked: [] }
}
