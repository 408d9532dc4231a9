import { handlersSeen, linksOf, withWrites } from '../../ops/map/observed-links.ts'
import { handlersIn } from '../../ops/map/read-map.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { DevFile, SystemMap } from './api.ts'
import { readLocalTables } from './local-events.ts'

/** The map of `dev`. Its links are the ways that events have taken. */
export async function readDevMap(system: CheckedSystem, files: readonly DevFile[]): Promise<SystemMap> {
  const { ledgerRows: rows } = await readLocalTables(system)
  const consumers = files.map(({ name, file, outline }) => {
    // With `decodeFirst`, the types are not known before `decode` has run.
    const handlers = outline ? handlersIn(outline) : handlersSeen(rows.filter((row) => row.name.startsWith(`${name}/`)))
    return { name, detail: file, handlers: handlers.map((handler) => withWrites(rows, handler)) }
  })
  return { ...linksOf(rows), consumers, others: [], sampled: false, unchecked: [] }
}
