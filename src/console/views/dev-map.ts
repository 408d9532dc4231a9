import type { LedgerRow } from '../../ledger/ledger-row.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { DevFile, MapHandler, SystemMap } from './api.ts'
import { readLocalLedgers } from './local-ledgers.ts'
import { distinct, handlersIn } from './system-map.ts'

/** The map of `dev`. Only the code knows what a handler may write, so the links are the ways that events have taken. */
export async function readDevMap(system: CheckedSystem, files: readonly DevFile[]): Promise<SystemMap> {
  const rows = await readLocalLedgers(system)
  const withWrites = (handler: MapHandler): MapHandler => {
    const wrote = rows.flatMap((row) => (row.name === handler.name && row.wrote) || [])
    return { ...handler, writes: distinct(wrote.map(({ type }) => type)).sort() }
  }
  const consumers = files.map(({ name, file, outline }) => ({
    name,
    detail: file,
    handlers: (outline === undefined ? handlersSeen(rows, name) : handlersIn(outline)).map(withWrites),
  }))
  return { ...linksOf(rows), consumers, others: [], sampled: false, unchecked: [] }
}

/** For a consumer whose types are not known before its `decode` has run. */
function handlersSeen(rows: readonly LedgerRow[], consumer: string): readonly MapHandler[] {
  const own = rows.filter(({ name }) => name.startsWith(`${consumer}/`))
  return Array.from(
    Map.groupBy(own, ({ name }) => name),
    ([name, some]) => ({ name, takes: distinct(some.flatMap(({ event }) => event?.type ?? [])).sort(), writes: [] }),
  ).sort((a, b) => a.name.localeCompare(b.name))
}

/** An event comes from the handlers that write its source and type. Without a cause or such a handler, from its source. */
function linksOf(rows: readonly LedgerRow[]): Pick<SystemMap, 'sources' | 'links'> {
  const writers = distinct(
    rows.flatMap(({ name, wrote = [] }) => wrote.map(({ source, type }) => ({ name, source, type }))),
  )
  const arrivals = distinct(
    rows.flatMap(({ name, event }) =>
      event === undefined
        ? []
        : [{ to: name, source: event.source, type: event.type, isCaused: event.cause !== undefined }],
    ),
  )
  const links = arrivals.flatMap(
    ({ to, source, type, isCaused }): (SystemMap['links'][number] & { type: string })[] => {
      const from = isCaused ? writers.filter((writer) => writer.source === source && writer.type === type) : []
      if (from.length === 0) return [{ kind: 'source', from: source, to, type }]
      return from.map(({ name }) => ({ kind: 'handler', from: name, to, type }))
    },
  )
  const bySource = Map.groupBy(
    links.filter(({ kind }) => kind === 'source'),
    ({ from }) => from,
  )
  const sources = Array.from(bySource, ([name, own]) => ({ name, types: distinct(own.map(({ type }) => type)).sort() }))
  return {
    sources: sources.sort((a, b) => a.name.localeCompare(b.name)),
    links: distinct(links.map(({ type: _, ...link }) => link)),
  }
}
