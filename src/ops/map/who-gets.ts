import { omitUndefined } from '../../base/options.ts'
import { describePattern, patternsInRoutes } from '../../deployment/patterns.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import { ifAny, type MaybeUnchecked } from '../unchecked.ts'
import { distinct } from './observed-links.ts'
import type { MapFacts, MappedConsumer } from './read-map.ts'

/** A consumer, worker or destination that gets a type, or that should get it. */
export type Receiver = {
  readonly name: string
  /**
   * `handled`: a route sends the type to these handlers. `worker`: they take it from the table, if it has their source.
   * `ignored`: the consumer ignores it. `no-handler`: a route sends it to a consumer without a handler for it.
   * `unrouted`: handlers take it, but no route sends it to them. `indirect`: no route names their queue, but it may come
   * through a bus. `route-unknown`: handlers take it, and the routes are not known. `handlers-unknown`: a route sends it
   * to a consumer whose handlers or types are not known. `destination`: it goes to a bus, or a queue of no known consumer.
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
  /** Those that take the type, as `consumer/handler`. */
  readonly handlers: readonly string[]
  /** The routes that send it there, as positions in `routes`. */
  readonly routes: readonly number[]
}

/** Who gets which event. */
export type EventMap = MaybeUnchecked & {
  /** The source that you have asked for. All answers are only about its events. */
  readonly source?: string
  readonly types: readonly {
    readonly type: string
    /** Whether a handler gets it. `unknown` if that depends on something that is not known. */
    readonly handled: 'yes' | 'no' | 'unknown'
    readonly receivers: readonly Receiver[]
    /** The routes that take it, as positions in `routes`. That includes routes without a destination. */
    readonly routes: readonly number[]
    /** The handlers that have it in `emits`, or have written it in a sample of the ledgers. */
    readonly writtenBy: readonly string[]
  }[]
  /** Who gets a type that nothing names. Empty if you have asked for exact types. */
  readonly otherTypes: readonly Receiver[]
  /** The patterns that you have asked for, and that no known type fits. */
  readonly unmatched: readonly string[]
  /** Without `source` or `type`, a route takes all. Absent if the routes are not known. */
  readonly routes?: readonly {
    readonly source?: readonly string[]
    readonly type?: readonly string[]
    readonly to: readonly string[]
  }[]
  /** All consumers and workers, each with its handlers. `types` is empty if they are not known. */
  readonly consumers: readonly {
    readonly name: string
    readonly kind: 'consumer' | 'worker' | 'unknown'
    readonly handlers: readonly { readonly name: string; readonly types: readonly string[] }[]
  }[]
  /** Some ledger rows were not read, or may not be read. So `writtenBy` may lack handlers. */
  readonly sampled: boolean
  /** What is not known about a consumer, and names that look like patterns. */
  readonly notes: readonly string[]
}

type Question = { readonly types?: readonly string[]; readonly source?: string }

/** No event has this type, so only routes for all types take it. */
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
    ...omitUndefined({ unchecked: ifAny(facts.unchecked) }),
  }
}

/** Whether `type` has the parts between the stars of `pattern`, in their order. */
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

/** `taking`: the routes that take the type. */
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

/** Undefined if the consumer has nothing to do with the type. */
function ifNotRouted(
  { kind, ways, ignore, decodeFirst }: MappedConsumer,
  type: string,
  handlers: readonly string[],
  routes: { readonly areKnown: boolean; readonly goToBus: boolean },
): Receiver['status'] | undefined {
  if (handlers.length === 0) return ignore?.includes(type) ? 'ignored' : undefined
  if (kind === 'worker') return 'worker'
  // Its `decode` may give this type to an event of any other one.
  if (kind === 'unknown' || !routes.areKnown || (decodeFirst && ways.length > 0)) return 'route-unknown'
  return ways.length === 0 && routes.goToBus ? 'indirect' : 'unrouted'
}

function verdictOn(
  { routes, consumers }: MapFacts,
  receivers: readonly Receiver[],
  source?: string,
): 'yes' | 'no' | 'unknown' {
  const statuses = receivers.map(({ status }) => status)
  // A worker takes the events of one source, and does not record which.
  if (statuses.includes('handled') || (statuses.includes('worker') && source === undefined)) return 'yes'
  const isSure = statuses.every((status) => status === 'ignored' || status === 'no-handler' || status === 'unrouted')
  return isSure && routes !== undefined && consumers.every(({ kind }) => kind !== 'unknown') ? 'no' : 'unknown'
}

/** Consumers with the same note share it. */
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
