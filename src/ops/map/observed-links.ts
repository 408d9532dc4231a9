import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import type { MapHandler, SystemMap } from './system-map.ts'

/*
 * Derives the diagram of event flows (the system map) from ledger rows. Handlers need not declare which events they
 * write, so the diagram shows the paths that events have actually taken.
 */

export function distinct<Value>(values: readonly Value[]): Value[] {
  return [...new Map(values.map((value) => [JSON.stringify(value), value])).values()]
}

export function withWrites(rows: readonly LedgerRow[], handler: MapHandler): MapHandler {
  const wrote = rows.flatMap((row) => (row.name === handler.name && row.wrote) || [])
  return { ...handler, writes: distinct([...handler.writes, ...wrote.map(({ type }) => type)]).sort() }
}

/** Lists the handlers that appear in these ledger rows, each with the event types it has received. */
export function handlersSeen(rows: readonly LedgerRow[]): readonly MapHandler[] {
  return Array.from(
    Map.groupBy(rows, ({ name }) => name),
    ([name, some]) => ({ name, takes: distinct(some.flatMap(({ event }) => event?.type ?? [])).sort(), writes: [] }),
  ).sort((a, b) => a.name.localeCompare(b.name))
}

/**
 * Derives the edges of the system map from ledger rows. Each edge ends at a handler that received an event. For a
 * follow-up event, it starts at any handler known to write that source and type. Otherwise it starts at the event's
 * source.
 */
export function linksOf(rows: readonly LedgerRow[]): Pick<SystemMap, 'sources' | 'links'> {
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
