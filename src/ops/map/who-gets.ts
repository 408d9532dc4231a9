import { omitUndefined } from '../../base/members.ts'
import { describePattern, patternsInRoutes } from '../../deployment/patterns.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import { undefinedIfEmpty, type WithUnchecked } from '../unchecked.ts'
import { distinct } from './observed-links.ts'
import type { MapFacts, MappedConsumer } from './read-map.ts'

/** A consumer, worker or destination that receives an event type, or should receive it. */
export type Receiver = {
  readonly name: string
  /**
   * Whether and how the event type reaches this receiver.
   *
   * - `handled`: a route sends the type to the receiver's handlers.
   * - `worker`: a worker reads these events from the outbox table, if they have the worker's source.
   * - `ignored`: the consumer ignores the type.
   * - `no-handler`: a route sends the type to a consumer that has no handler for it.
   * - `unrouted`: handlers subscribe to the type, but no route sends it to them.
   * - `indirect`: no route targets the consumer's queue, but the events may arrive through a bus or topic.
   * - `route-unknown`: handlers subscribe to the type, but the routes are unknown.
   * - `handlers-unknown`: a route sends the type to a consumer whose handlers or event types are unknown.
   * - `destination`: the type goes to a bus or topic, or to a queue that belongs to no known consumer.
   */
  readonly status:
    | 'handled'
    | 'worker'
    | 'ignored'
    | 'no-handler'
    | 'unrouted'
    | 'indirect'
    | 'route-unknown'
    | 'handlers-unknown'
    | 'destination'
  /** The handlers that subscribe to the event type, as `consumer/handler`. */
  readonly handlers: readonly string[]
  /** The routes that send the event type to this receiver, as indexes into the map's `routes`. */
  readonly routes: readonly number[]
}

/** Describes which consumers and handlers receive each event type. */
export type EventMap = WithUnchecked & {
  /** The `source` filter that you passed. If it is set, the map covers only events from this source. */
  readonly source?: string
  readonly types: readonly {
    readonly type: string
    /**
     * Whether any handler receives this event type. `unknown` if the available routes and handlers are not enough to
     * tell.
     */
    readonly handled: 'yes' | 'no' | 'unknown'
    readonly receivers: readonly Receiver[]
    /**
     * The routes that match this event type, as indexes into the map's `routes`. Includes routes without a destination.
     */
    readonly routes: readonly number[]
    /** The handlers that declare this event type in `emits`, or that wrote it according to the sampled ledger rows. */
    readonly writtenBy: readonly string[]
  }[]
  /**
   * The catch-all receivers, which get event types that no route or handler lists. Empty if you asked for exact types
   * only.
   */
  readonly otherTypes: readonly Receiver[]
  /** The wildcard patterns that you passed and that match no known event type. */
  readonly unmatched: readonly string[]
  /**
   * The relay's routes. A route without `source` matches every source, and one without `type` every type. Absent if the
   * routes are unknown.
   */
  readonly routes?: readonly {
    readonly source?: readonly string[]
    readonly type?: readonly string[]
    readonly to: readonly string[]
  }[]
  /** All consumers and workers, each with its handlers. A handler's `types` is empty if its event types are unknown. */
  readonly consumers: readonly {
    readonly name: string
    readonly kind: 'consumer' | 'worker' | 'unknown'
    readonly handlers: readonly { readonly name: string; readonly types: readonly string[] }[]
  }[]
  /** True if some ledger rows were left out or could not be read, so `writtenBy` may be incomplete. */
  readonly sampled: boolean
  /**
   * Warnings for the reader: consumers whose handlers or routes are unknown, and configured names that look like
   * wildcard patterns but are matched literally.
   */
  readonly notes: readonly string[]
}

type Question = { readonly types?: readonly string[]; readonly source?: string }

/** Placeholder for any unlisted event type. No real type is empty, so only catch-all routes match it. */
const OTHER_TYPE = ''

export function whoGets(facts: MapFacts, { types: asked = [], source }: Question = {}): EventMap {
  const { routes, consumers } = facts
  const handlers = consumers.flatMap((consumer) => consumer.handlers)
  const named = [
    ...(routes ?? []).flatMap(({ type = [] }) => type),
    ...handlers.flatMap(({ takes }) => takes),
    ...consumers.flatMap(({ ignore = [] }) => ignore),
  ]

  const routesFor = (type: string): readonly RouteOutline[] =>
    (routes ?? []).filter(
      (route) =>
        (route.type?.includes(type) ?? true) && (source === undefined || (route.source?.includes(source) ?? true)),
    )

  const ofWorkers = consumers.flatMap(({ kind, handlers: own }) =>
    kind === 'consumer' ? [] : own.flatMap(({ takes }) => takes),
  )
  const isOfOtherSources = (type: string): boolean =>
    routesFor(type).length === 0 &&
    !ofWorkers.includes(type) &&
    routes?.some((route) => route.type?.includes(type) ?? true) === true
  const known = [...new Set([...named, ...handlers.flatMap(({ writes }) => writes)])]
    .filter((type) => !isOfOtherSources(type))
    .sort()

  const patterns = asked.filter((type) => type.includes('*'))
  const wanted = asked.flatMap((one) => (patterns.includes(one) ? known.filter((type) => fits(one, type)) : one))
  const types = [...new Set(asked.length === 0 ? known : wanted)].map((type) => {
    const receivers = receiversOf(facts, type, routesFor(type))
    const writtenBy = handlers.filter(({ writes }) => writes.includes(type)).map(({ name }) => name)
    const handled = verdictOn(facts, receivers, source)
    return { type, handled, receivers, routes: positionsOf(facts, routesFor(type)), writtenBy }
  })

  const isOpen = asked.length === 0 || patterns.length > 0
  return {
    ...omitUndefined({ source }),
    types,
    otherTypes: isOpen ? receiversOf(facts, OTHER_TYPE, routesFor(OTHER_TYPE)) : [],
    unmatched: patterns.filter((pattern) => !known.some((type) => fits(pattern, type))),
    ...omitUndefined({ routes: routes?.map((route) => ({ ...route, to: route.to.map(({ name }) => name) })) }),
    consumers: consumers.map(({ name, kind, handlers: own }) => ({
      name,
      kind,
      handlers: own.map((handler) => ({ name: handler.name, types: handler.takes })),
    })),
    sampled: facts.sampled,
    notes: [...notesOn(consumers), ...patternsInRoutes([...(routes ?? []), { type: named }]).map(describePattern)],
    ...omitUndefined({ unchecked: undefinedIfEmpty(facts.unchecked) }),
  }
}

/** Whether `type` matches `pattern`, in which `*` is a wildcard. */
function fits(pattern: string, type: string): boolean {
  const [first = '', ...parts] = pattern.split('*')
  const last = parts.pop() ?? ''

  let at = first.length
  for (const part of parts) {
    const found = type.indexOf(part, at)
    if (found < 0) return false
    at = found + part.length
  }

  return type.startsWith(first) && type.endsWith(last) && at <= type.length - last.length
}

function positionsOf({ routes = [] }: MapFacts, some: readonly RouteOutline[]): readonly number[] {
  return some.map((route) => routes.indexOf(route))
}

/**
 * Lists the consumers, workers and destinations for an event type. `taking` contains the routes that match the type.
 */
function receiversOf(facts: MapFacts, type: string, taking: readonly RouteOutline[]): readonly Receiver[] {
  const toBus = taking.filter(({ to }) => facts.foreign.some((one) => one.queueUrl === undefined && has(to, one.name)))
  const consumers = facts.consumers.flatMap((consumer): readonly Receiver[] => {
    const handlers = consumer.handlers.filter(({ takes }) => takes.includes(type)).map(({ name }) => name)
    const direct = taking.filter((route) => consumer.ways.includes(route))
    const status =
      direct.length > 0
        ? ifRouted(consumer, type, handlers)
        : ifNotRouted(consumer, type, handlers, { areKnown: facts.routes !== undefined, goToBus: toBus.length > 0 })
    const routes = positionsOf(facts, status === 'indirect' ? toBus : direct)
    return status === undefined ? [] : [{ name: consumer.name, status, handlers, routes }]
  })

  const destinations = distinct(facts.foreign.map(({ name }) => name)).map((name): Receiver => {
    const routes = positionsOf(
      facts,
      taking.filter(({ to }) => has(to, name)),
    )
    return { name, status: 'destination', handlers: [], routes }
  })

  return [...consumers, ...destinations.filter(({ routes }) => routes.length > 0)]
}

const has = (to: RouteOutline['to'], name: string): boolean => to.some((one) => one.name === name)

function ifRouted(consumer: MappedConsumer, type: string, handlers: readonly string[]): Receiver['status'] {
  if (consumer.decodeFirst) return 'handlers-unknown'
  if (handlers.length > 0) return 'handled'
  if (consumer.ignore?.includes(type)) return 'ignored'
  return consumer.isWhole ? 'no-handler' : 'handlers-unknown'
}

/**
 * Returns a consumer's status for an event type that no route sends to its queue. Undefined if the consumer neither
 * handles nor ignores the type.
 */
function ifNotRouted(
  { kind, ways, ignore, decodeFirst }: MappedConsumer,
  type: string,
  handlers: readonly string[],
  routes: { readonly areKnown: boolean; readonly goToBus: boolean },
): Receiver['status'] | undefined {
  if (handlers.length === 0) return ignore?.includes(type) ? 'ignored' : undefined
  if (kind === 'worker') return 'worker'
  // Report a missing route only if that is certain. With `decodeFirst`, the consumer's custom `decode` could convert
  // any event that it receives into this type, so the type needs no route of its own.
  if (kind === 'unknown' || !routes.areKnown || (decodeFirst && ways.length > 0)) return 'route-unknown'
  return ways.length === 0 && routes.goToBus ? 'indirect' : 'unrouted'
}

function verdictOn(
  { routes, consumers }: MapFacts,
  receivers: readonly Receiver[],
  source?: string,
): 'yes' | 'no' | 'unknown' {
  const statuses = receivers.map(({ status }) => status)
  // A worker polls the events of only one source, and does not record which. So if the caller filters by `source`, it
  // is unknown whether the worker gets the event.
  if (statuses.includes('handled') || (statuses.includes('worker') && source === undefined)) return 'yes'

  const isSure = statuses.every((status) => status === 'ignored' || status === 'no-handler' || status === 'unrouted')
  return isSure && routes !== undefined && consumers.every(({ kind }) => kind !== 'unknown') ? 'no' : 'unknown'
}

/** Returns the notes about the consumers, merging identical notes into one line. */
function notesOn(consumers: readonly MappedConsumer[]): readonly string[] {
  return Array.from(Map.groupBy(consumers, noteOn)).flatMap(([note, same]) =>
    note === undefined ? [] : `${same.map(({ name }) => name).join(', ')}: ${note}`,
  )
}

function noteOn({ note, kind, isWhole, decodeFirst }: MappedConsumer): string | undefined {
  if (decodeFirst) return 'It has decodeFirst, so only its `decode` knows which handler gets an event.'
  if (kind === 'unknown') return 'Only rows of a ledger show these handlers. How they get their events is not known.'
  return note ?? (isWhole ? undefined : 'Its handlers may take more types than are known.')
}
