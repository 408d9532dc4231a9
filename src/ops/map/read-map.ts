import { errorName } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { type ConsumerOutline, emittedTypes, handlerNames } from '../../deployment/declaration.ts'
import type { DeclaredTypes } from '../../deployment/declared-types.ts'
import { readRelaySettings } from '../../deployment/settings.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { Deployment } from '../doctor/deployment.ts'
import { scanLedger } from '../store/open-lists.ts'
import { type CheckedSystem, consumerPart, ledgers } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { matchConsumer } from '../wiring/consumer-of.ts'
import { directRoutes, findUnrouted, isQueueOf } from '../wiring/unrouted.ts'
import { readWiring, type WiredConsumer, type Wiring } from '../wiring/wiring.ts'
import { distinct, handlersSeen, linksOf, withWrites } from './observed-links.ts'
import type { MapConsumer, MapHandler, SystemMap } from './system-map.ts'
import { withPages } from './with-pages.ts'

type ReadDeployment = (() => Promise<Deployment>) | undefined
type Destination = RouteOutline['to'][number]

/** Placeholder source name for a route that matches every source. A real source name is never empty. */
const ANY_SOURCE = ''

/** A consumer or worker, together with the routes and settings that determine which events it receives. */
export type MappedConsumer = MapConsumer & {
  /** `unknown` means that it is known only from its ledger rows, so it could be a consumer or a worker. */
  readonly kind: 'consumer' | 'worker' | 'unknown'
  /** The routes that send events directly to this consumer's queue. */
  readonly ways: readonly RouteOutline[]
  /** Whether all its handlers and their types are known. */
  readonly isWhole: boolean
  readonly ignore?: readonly string[]
  readonly decodeFirst?: true
}

/** The routing data behind both the console's diagram and the `map` command. */
export type MapFacts = {
  /** The relay's routes, or undefined if they are unknown. */
  readonly routes: readonly RouteOutline[] | undefined
  readonly consumers: readonly MappedConsumer[]
  /** The destinations that are not the queue of a known consumer. */
  readonly foreign: readonly Destination[]
  /** True if only a sample of the ledger rows was read. */
  readonly sampled: boolean
  readonly unchecked: readonly string[]
}

/**
 * Reads the routes and handlers of a deployed system. The handlers come from the deployment's configuration, and from
 * the handler lists (manifests) that consumers record in the ledger. A sample of each ledger's rows adds the event
 * types that handlers write, and any handlers that are in neither list.
 */
export async function readMapFacts(
  system: CheckedSystem,
  deployment: ReadDeployment,
  declared: DeclaredTypes = {},
  emits: DeclaredTypes = {},
): Promise<MapFacts & { readonly rows: readonly LedgerRow[] }> {
  const unchecked: Unchecked = new Set()
  const [stored, { rows, sampled }] = await Promise.all([
    readWiring(system, unchecked),
    sampleLedgers(system, unchecked),
  ])
  const wiring = { ...stored, routes: stored.routes ?? (await readRelayRoutes(deployment, unchecked)) }
  const { routes = [] } = wiring
  const unrouted = findUnrouted(wiring)
  const rowsOf = Map.groupBy(rows, (row) => ownerOf(wiring, row))

  const wired = wiring.consumers.map((consumer): MappedConsumer => {
    const { name, lastRun, takes = declared } = consumer
    const ways = directRoutes(consumer, routes)
    const { types: lacking = [] } = unrouted.find((one) => one.consumer === name) ?? {}
    const handlers = handlersOf(consumer, takes, emits, handlersSeen(rowsOf.get(consumer) ?? [])).map((handler) => {
      const types = handler.takes.filter((type) => lacking.includes(type))
      return types.length === 0 ? handler : { ...handler, unrouted: types }
    })

    const note = noteOn(consumer, handlers, wiring.routes !== undefined && ways.length === 0)
    const recorded = (consumer.manifests ?? []).flatMap(handlerNames)
    const isTyped = (handler: string): boolean => Object.hasOwn(takes, handler) || recorded.includes(handler)
    const isWhole = consumer.handlers?.every(isTyped) ?? lastRun !== undefined
    const known = omitUndefined({
      note,
      ignore: lastRun?.ignore,
      decodeFirst: consumer.decodeFirst || lastRun?.decodeFirst,
    })
    return { name, kind: 'consumer', detail: describeRoutes(ways), handlers, ways, isWhole, ...known }
  })

  const consumers = [...wired, ...workersOf(wiring, rowsOf.get(undefined) ?? [])].map((one) => ({
    ...one,
    handlers: one.handlers.map((handler) => withWrites(rows, handler)),
  }))
  const foreign = routes.flatMap(({ to }) => to).filter((to) => !wiring.consumers.some((one) => isQueueOf(one, to)))
  return { routes: wiring.routes, consumers, foreign: distinct(foreign), rows, sampled, unchecked: [...unchecked] }
}

/** The map of a deployed system, as the console draws it. */
export async function readMap(
  system: CheckedSystem,
  deployment: ReadDeployment,
  declared: DeclaredTypes = {},
  emits: DeclaredTypes = {},
): Promise<SystemMap> {
  const {
    routes = [],
    consumers,
    foreign,
    rows,
    sampled,
    unchecked,
  } = await readMapFacts(system, deployment, declared, emits)

  const names = new Set(consumers.flatMap(({ handlers }) => handlers.map(({ name }) => name)))
  const taken = linksOf(rows.filter(({ name }) => names.has(name)))
  const routed = sourcesOf(routes)
  const further = taken.sources.filter(({ name }) => !routed.some((one) => one.name === name))
  const links = consumers.flatMap((consumer) => consumer.handlers.flatMap((handler) => linksTo(handler, consumer)))

  return {
    sources: [...routed, ...further].sort((a, b) => a.name.localeCompare(b.name)),
    consumers: consumers.map(({ name, detail, handlers, note }) => ({
      name,
      detail,
      handlers,
      ...omitUndefined({ note }),
    })),
    links: distinct([...links, ...taken.links]),
    others: distinct(foreign.map(({ name }) => name)).map((name) => ({
      name,
      detail: describeRoutes(routes.filter(({ to }) => to.some((one) => one.name === name))),
    })),
    sampled,
    unchecked,
  }
}

/** The maximum number of follow-up events to sample for a paginated handler, which can write very many. */
const SAMPLED_OF_PAGES = 200

type SampledRow = LedgerRow & { readonly ledger: LedgerTable }

/**
 * Reads only the first 1 MB of each ledger, so that the cost does not grow with the table. `sampled` is true if some
 * rows were not read.
 */
async function sampleLedgers(
  system: CheckedSystem,
  unchecked: Unchecked,
): Promise<{ readonly rows: readonly SampledRow[]; readonly sampled: boolean }> {
  const rows: SampledRow[] = []
  const read = (ledger: LedgerTable): Promise<boolean> =>
    scanLedger(ledger, (row) => rows.push({ ...row, ledger })).catch((error: unknown) => {
      unchecked.add(`what the handlers in table ${ledger.tableName} write (${errorName(error)})`)
      return false
    })
  const whole = await Promise.all(ledgers(system).map(read))

  // A paginated handler lists the events that it wrote in separate items. To limit the cost, read those for only one
  // ledger row per handler.
  const paging = new Map(rows.filter(({ paged }) => paged).map((row) => [row.name, row]))
  const addPages = (row: SampledRow): Promise<SampledRow> =>
    withPages(row.ledger, row, SAMPLED_OF_PAGES).catch((error: unknown) => {
      unchecked.add(`what ${row.name} writes before its last page (${errorName(error)})`)
      return row
    })
  const paged = await Promise.all([...paging.values()].map(addPages))

  return { rows: [...rows, ...paged], sampled: whole.includes(false) || paged.length > 0 }
}

/**
 * Finds the consumer that wrote a ledger row. Returns undefined if a worker wrote it, or a consumer that is not listed
 * in the system.
 */
function ownerOf({ consumers, others }: Wiring, row: SampledRow): WiredConsumer | undefined {
  if (others.some(({ name }) => name === consumerPart(row.name))) return undefined
  return matchConsumer(consumers, row).consumers[0]
}

/**
 * Reads the routes from the relay's environment variables. This is the fallback for an outbox whose sweeper has not
 * stored the routes in the table.
 */
async function readRelayRoutes(deployment: ReadDeployment, unchecked: Unchecked): Promise<Wiring['routes']> {
  try {
    const relay = (await deployment?.())?.relay
    if (relay === undefined) unchecked.add('the routes: no sweeper has stored them, and the relay is not known')
    return (relay && readRelaySettings(relay.environment))?.routes.map(({ source, type, to }) => ({
      ...omitUndefined({ source: listOf(source), type: listOf(type) }),
      to: to.map(({ name, queueUrl }) => ({ name, ...omitUndefined({ queueUrl }) })),
    }))
  } catch (error) {
    unchecked.add(`the routes of the relay (${errorName(error)})`)
    return undefined
  }
}

function listOf(names: string | readonly string[] | undefined): readonly string[] | undefined {
  return typeof names === 'string' ? [names] : names
}

export function handlersIn(outline: ConsumerOutline): readonly MapHandler[] {
  return handlerNames(outline).map((name) => {
    const own = outline.handlers.filter((handler) => `${outline.name}/${handler.name}` === name)
    return { name, takes: distinct(own.flatMap(({ types }) => types)).sort(), writes: emittedTypes(own) ?? [] }
  })
}

/** Builds a consumer's map entry from just its handler names and event types, without routes. */
export function consumerFromOutline(outline: ConsumerOutline): MappedConsumer {
  const { name, ignore, decodeFirst } = outline
  const handlers = handlersIn(outline)
  return {
    name,
    kind: 'consumer',
    detail: '',
    handlers,
    ways: [],
    isWhole: true,
    ignore,
    ...omitUndefined({ decodeFirst }),
  }
}

/**
 * Lists a consumer's handlers from the first available source: the deployment's configuration, the handler list that
 * the consumer has recorded in its ledger, or the sampled ledger rows.
 */
function handlersOf(
  consumer: WiredConsumer,
  takes: DeclaredTypes,
  emits: DeclaredTypes,
  seen: readonly MapHandler[],
): readonly MapHandler[] {
  const { lastRun, manifests = [], handlers: declared } = consumer
  if (declared === undefined) return lastRun === undefined ? seen : handlersIn(lastRun)

  const known = [...[lastRun ?? [], manifests].flat().flatMap(handlersIn), ...seen]
  return distinct(declared).map((name) => {
    const stored = known.find((one) => one.name === name)
    return { name, takes: takes[name] ?? stored?.takes ?? [], writes: emits[name] ?? stored?.writes ?? [] }
  })
}

function noteOn(
  { manifests, lastRun, handlers }: WiredConsumer,
  shown: readonly MapHandler[],
  hasNoRoute: boolean,
): string | undefined {
  const unknown = handlers === undefined ? 'Its handlers are not known' : 'The types of its handlers are not known'
  const why =
    manifests === undefined ? 'you may not read its ledger' : 'it has had no event yet, or may not write to its ledger'

  const isOpen = lastRun === undefined && (shown.length === 0 || shown.some(({ takes }) => takes.length === 0))
  const isSample = lastRun === undefined && handlers === undefined && shown.length > 0
  const notes = [
    isSample ? 'These are the handlers in a sample of its ledger. It may have more.' : isOpen && `${unknown}: ${why}.`,
    hasNoRoute &&
      'No route leads straight to its queue. Its events may come through a bus or topic, or from another outbox.',
  ]
  return notes.filter(Boolean).join(' ') || undefined
}

/**
 * Returns the map's edges into a handler, from each source that has a route for the handler's event types. If the
 * consumer runs its custom `decode` on every message (`decodeFirst`), all its routes count, because `decode` can change
 * an event's type.
 */
function linksTo({ name, takes }: MapHandler, { ways, decodeFirst }: MappedConsumer) {
  const feeds = ({ type }: RouteOutline): boolean => decodeFirst || takes.some((one) => type?.includes(one) ?? true)
  return ways
    .filter(feeds)
    .flatMap(({ source = [ANY_SOURCE] }) => source.map((from) => ({ kind: 'source' as const, from, to: name })))
}

/**
 * Lists the sources in the routes, each with its event types. `types` is empty if one of the source's routes matches
 * every type.
 */
function sourcesOf(routes: readonly RouteOutline[]): SystemMap['sources'] {
  const sending = routes.filter(({ to }) => to.length > 0)
  const ofSource = sending.flatMap(({ source = [ANY_SOURCE], type }) => source.map((name) => ({ name, type })))
  return Array.from(
    Map.groupBy(ofSource, ({ name }) => name),
    ([name, own]) => ({
      name,
      types: own.some(({ type }) => type === undefined) ? [] : distinct(own.flatMap(({ type = [] }) => type)).sort(),
    }),
  ).sort((a, b) => a.name.localeCompare(b.name))
}

/**
 * Finds the workers: long-running consumers that poll the outbox table, and are not listed in the system's
 * configuration. A worker records its handlers in the ledger, as a Lambda consumer does, but without a queue URL.
 * A worker that has recorded nothing is found through the ledger rows of its events.
 */
function workersOf({ others }: Wiring, rows: readonly LedgerRow[]): readonly MappedConsumer[] {
  const newestFirst = others.filter(({ queueUrl }) => queueUrl === undefined).sort((a, b) => b.lastSeen - a.lastSeen)
  const known = newestFirst
    .filter((manifest) => newestFirst.find(({ name }) => name === manifest.name) === manifest)
    .map((manifest): MappedConsumer => ({ ...consumerFromOutline(manifest), kind: 'worker', detail: 'a worker' }))

  const unrecorded = [...Map.groupBy(rows, ({ name }) => consumerPart(name))]
    .filter(([name]) => !others.some((one) => one.name === name))
    .map(
      ([name, own]): MappedConsumer => ({
        name,
        kind: 'unknown',
        detail: '',
        handlers: handlersSeen(own),
        ways: [],
        isWhole: false,
      }),
    )

  return [...known, ...unrecorded].sort((a, b) => a.name.localeCompare(b.name))
}

function describeRoutes(routes: readonly RouteOutline[]): string {
  const describe = ({ source = ['any source'], type = ['all types'] }: RouteOutline): string =>
    `${type.join(', ')} from ${source.join(', ')}`
  return distinct(routes.map(describe)).join('; ')
}
