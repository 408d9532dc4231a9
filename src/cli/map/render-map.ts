import { shellQuote } from '../../base/words.ts'
import type { EventMap, Receiver } from '../../ops/map/who-gets.ts'
import { type Block, notChecked, table } from '../report.ts'

type Entry = EventMap['types'][number]

const COLUMNS = [{ head: 'type' }, { head: 'route', wide: true }, { head: 'consumer/handler', wide: true }] as const

export function describeMap(map: EventMap): Block {
  const rows = [
    ...map.types.flatMap((entry) => rowsOf(map, shellQuote(entry.type), entry)),
    ...(map.otherTypes.length === 0 ? [] : rowsOf(map, '(any other)', { receivers: map.otherTypes, routes: [] })),
  ]
  const isEmpty = rows.length + map.unmatched.length === 0
  const writers = map.types.flatMap(({ type, writtenBy }) =>
    writtenBy.length === 0 ? [] : `${shellQuote(type)} is written by ${writtenBy.map(shellQuote).join(', ')}.`,
  )

  return [
    rows.length > 0 && table(COLUMNS, rows),
    isEmpty && 'No route or handler is known.',
    writers,
    describeGaps(map),
  ]
}

/** Prints warnings about event types that lack a route or handler, and about anything that could not be checked. */
export function describeGaps(map: EventMap): Block {
  const gaps = Map.groupBy(
    map.types.flatMap((entry) => gapsOf(entry).map((gap) => ({ gap, type: entry.type }))),
    ({ gap }) => gap,
  )
  const from = map.source === undefined ? '' : ` from ${shellQuote(map.source)}`

  return [
    Array.from(gaps, ([gap, same]) =>
      gap.replace(TYPES, () => same.map(({ type }) => shellQuote(type)).join(', ') + from),
    ),
    map.unmatched.map((pattern) => `No known type${from} fits ${shellQuote(pattern)}.`),
    map.notes,
    notChecked(map),
  ]
}

/**
 * Stands in for the event types in a warning's text. Types with the same problem then get identical texts, which are
 * merged into one warning that lists all those types. NUL is safe for this, because it never occurs in a shell-quoted
 * name.
 */
const TYPES = '\0'

function gapsOf({ handled, receivers, routes }: Entry): readonly string[] {
  const gaps = receivers.flatMap(({ name, status }) => {
    if (status === 'unrouted')
      return `! No route of this outbox sends ${TYPES} to ${shellQuote(name)}, which has a handler for such events.`
    if (status === 'no-handler')
      return `! ${shellQuote(name)} gets ${TYPES}, but has no handler for such events. They become dead letters, unless it ignores them.`
    return []
  })

  if (handled === 'unknown') return [...gaps, `It is not known whether a handler gets ${TYPES}.`]
  if (handled === 'yes') return gaps
  const fate = 'Without a route or a worker, such an event becomes a dead letter after an hour.'
  return [routes.length === 0 ? `! No handler gets ${TYPES}. ${fate}` : `No handler gets ${TYPES}.`, ...gaps]
}

/** Builds the table rows for an event type. Every row repeats the type, so that `grep` finds them all. */
function rowsOf(map: EventMap, type: string, { receivers, routes }: Pick<Entry, 'receivers' | 'routes'>): string[][] {
  if (receivers.length === 0 && map.routes === undefined) return [[type, 'not known', 'not known']]
  if (receivers.length === 0)
    return [[type, routeText(map, routes), routes.length === 0 ? 'none' : 'none: it is dropped']]
  return receivers.flatMap((receiver) =>
    targetsOf(map, receiver).map((target) => [type, routingText(map, receiver), target]),
  )
}

/** Describes how an event type is routed to a consumer or destination. */
export function routingText(map: EventMap, { status, routes }: Receiver): string {
  if (status === 'ignored' && routes.length === 0) return map.routes === undefined ? 'not known' : 'not sent'
  if (status === 'worker') return 'none: a worker'
  if (status === 'route-unknown') return 'not known'
  return status === 'indirect' ? 'perhaps through a bus or topic' : routeText(map, routes)
}

function routeText({ routes = [] }: EventMap, positions: readonly number[]): string {
  const own = positions.flatMap((n) => routes[n] ?? [])
  if (own.length === 0) return 'no route'
  const sources = own.some(({ source }) => source === undefined)
    ? 'any source'
    : [...new Set(own.flatMap(({ source = [] }) => source))].map(shellQuote).join(', ')
  return `${own.every(({ type }) => type === undefined) ? 'all types ' : ''}from ${sources}`
}

/**
 * The text that `map` prints when it has no handler name to show for a consumer or destination, keyed by the reason.
 */
export const WITHOUT_HANDLER: Readonly<Partial<Record<Receiver['status'], string>>> = {
  ignored: 'ignores it',
  'no-handler': 'has no handler',
  'handlers-unknown': 'handler not known',
  destination: 'consumers not known',
}

function targetsOf({ consumers }: EventMap, { name, status, handlers }: Receiver): readonly string[] {
  const text = WITHOUT_HANDLER[status]
  // If two consumers have one name, a handler's name does not say which of them has it.
  const isElsewhere = (handler: string): boolean =>
    consumers.some((one) => one.name !== name && handler.startsWith(`${one.name}/`))
  const placed = (handler: string): string =>
    shellQuote(handler) + (isElsewhere(handler) ? ` (in ${shellQuote(name)})` : '')
  return text === undefined ? handlers.map(placed) : [`${shellQuote(name)} (${text})`]
}
