import { errorName } from '../../base/errors.ts'
import { given } from '../../base/options.ts'
import { type ConsumerOutline, handlerNames } from '../../deployment/declaration.ts'
import { readRelaySettings } from '../../deployment/settings.ts'
import type { Deployment } from '../../ops/doctor/deployment.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import type { Unchecked } from '../../ops/unchecked.ts'
import { findUnrouted } from '../../ops/wiring/unrouted.ts'
import { readWiring, type WiredConsumer, type Wiring } from '../../ops/wiring/wiring.ts'
import { isSameQueue } from '../../table/sent.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { MapConsumer, MapHandler, SystemMap } from './api.ts'

type ReadDeployment = (() => Promise<Deployment>) | undefined
type Destination = RouteOutline['to'][number]

/** The source of a route that takes all. No real source has this name. */
const ANY_SOURCE = ''

/** The map of a deployed system: its routes, and the handlers that are declared or have stored a manifest. It scans nothing. */
export async function readMap(system: CheckedSystem, deployment: ReadDeployment): Promise<SystemMap> {
  const unchecked: Unchecked = new Set()
  const stored = await readWiring(system, unchecked)
  const wiring = { ...stored, routes: stored.routes ?? (await readRelayRoutes(deployment, unchecked)) }
  const { routes = [] } = wiring
  const unrouted = findUnrouted(wiring)
  const wired = wiring.consumers.map((consumer) => {
    const ways = routes.filter(({ to }) => to.some((one) => isQueueOf(consumer, one)))
    const { types: lacking = [] } = unrouted.find((one) => one.consumer === consumer.name) ?? {}
    const handlers = handlersOf(consumer).map((handler) => {
      const types = handler.takes.filter((type) => lacking.includes(type))
      return types.length === 0 ? handler : { ...handler, unrouted: types }
    })
    const note = given({ note: noteOn(consumer, wiring.routes !== undefined && ways.length === 0) })
    const shown: MapConsumer = { name: consumer.name, detail: describeRoutes(ways), handlers, ...note }
    return { shown, links: handlers.flatMap((handler) => linksTo(handler, ways, consumer)) }
  })
  const foreign = routes.flatMap(({ to }) => to).filter((to) => !wiring.consumers.some((one) => isQueueOf(one, to)))
  return {
    sources: sourcesOf(routes),
    consumers: [...wired.map(({ shown }) => shown), ...workersOf(wiring)],
    links: distinct(wired.flatMap(({ links }) => links)),
    others: distinct(foreign.map(({ name }) => name)).map((name) => ({
      name,
      detail: describeRoutes(routes.filter(({ to }) => to.some((one) => one.name === name))),
    })),
    sampled: false,
    unchecked: [...unchecked],
  }
}

/** An older sweeper stores no routes, but the relay has them in its settings. */
async function readRelayRoutes(deployment: ReadDeployment, unchecked: Unchecked): Promise<Wiring['routes']> {
  try {
    const relay = (await deployment?.())?.relay
    if (relay === undefined) unchecked.add('the routes: no sweeper has stored them, and the relay is not known')
    return (relay && readRelaySettings(relay.environment))?.routes.map(({ source, type, to }) => ({
      ...given({ source: listOf(source), type: listOf(type) }),
      to: to.map(({ name, queueUrl }) => ({ name, ...given({ queueUrl }) })),
    }))
  } catch (error) {
    unchecked.add(`the routes of the relay (${errorName(error)})`)
    return undefined
  }
}

function listOf(names: string | readonly string[] | undefined): readonly string[] | undefined {
  return typeof names === 'string' ? [names] : names
}

function isQueueOf(consumer: WiredConsumer, { queueUrl }: Destination): boolean {
  return queueUrl !== undefined && isSameQueue(queueUrl, consumer.queueUrl)
}

export function handlersIn(outline: ConsumerOutline): readonly MapHandler[] {
  return handlerNames(outline).map((name) => {
    const own = outline.handlers.filter((handler) => `${outline.name}/${handler.name}` === name)
    return { name, takes: distinct(own.flatMap(({ types }) => types)).sort(), writes: [] }
  })
}

/** The deployment decides which handlers there are. Only a manifest has their types. */
function handlersOf({ current, manifests = [], handlers: declared }: WiredConsumer): readonly MapHandler[] {
  if (declared === undefined) return current === undefined ? [] : handlersIn(current)
  const known = [current ?? [], manifests].flat().flatMap(handlersIn)
  return distinct(declared).map((name) => known.find((one) => one.name === name) ?? { name, takes: [], writes: [] })
}

function noteOn({ manifests, current, handlers }: WiredConsumer, hasNoRoute: boolean): string | undefined {
  const unknown = handlers === undefined ? 'Its handlers are not known' : 'The types of its handlers are not known'
  const why =
    manifests === undefined
      ? 'you may not read its ledger'
      : 'it has had no event yet, or runs an older version of this package'
  const notes = [
    current === undefined && `${unknown}: ${why}.`,
    hasNoRoute && 'No route leads straight to its queue. Its events may come through a bus, or from another outbox.',
  ]
  return notes.filter(Boolean).join(' ') || undefined
}

/** With `decodeFirst`, any event in the queue may become one of the handler's types. */
function linksTo({ name, takes }: MapHandler, ways: readonly RouteOutline[], { current }: WiredConsumer) {
  const feeds = ({ type }: RouteOutline): boolean =>
    current?.decodeFirst || takes.some((one) => type?.includes(one) ?? true)
  return ways
    .filter(feeds)
    .flatMap(({ source = [ANY_SOURCE] }) => source.map((from) => ({ kind: 'source' as const, from, to: name })))
}

/** A source has no `types` if one of its routes takes all. */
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

/** A worker is in no list of consumers, but it stores a manifest without a queue. */
function workersOf({ others }: Wiring): readonly MapConsumer[] {
  const newestFirst = others.filter(({ queueUrl }) => queueUrl === undefined).sort((a, b) => b.lastSeen - a.lastSeen)
  return newestFirst
    .filter((manifest) => newestFirst.find(({ name }) => name === manifest.name) === manifest)
    .map((manifest) => ({ name: manifest.name, detail: 'a worker', handlers: handlersIn(manifest) }))
    .sort((a, b) => a.name.localeCompare(b.name))
}

function describeRoutes(routes: readonly RouteOutline[]): string {
  const describe = ({ source = ['any source'], type = ['all types'] }: RouteOutline): string =>
    `${type.join(', ')} from ${source.join(', ')}`
  return distinct(routes.map(describe)).join('; ')
}

export function distinct<Value>(values: readonly Value[]): Value[] {
  return [...new Map(values.map((value) => [JSON.stringify(value), value])).values()]
}
