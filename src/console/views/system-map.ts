import { errorName } from '../../errors.ts'
import type { LedgerRow } from '../../ledger/ledger-row.ts'
import type { Deployment } from '../../ops/doctor/deployment.ts'
import { queueName } from '../../ops/sqs-queues.ts'
import { type CheckedSystem, type ConsumerResources, consumerOf } from '../../ops/system.ts'
import { type DestinationSetting, type RouteSetting, readRelaySettings } from '../../settings.ts'
import type { DevFile, MapHandler, SystemMap } from '../api.ts'
import { sampleLedgers } from './sample-ledgers.ts'

/**
 * Says which handlers each consumer has, and where their events come from. Only the code knows what a handler may write.
 * So the links are those that the ledgers show.
 */
export async function readMap(
  system: CheckedSystem,
  files: readonly DevFile[],
  deployment: (() => Promise<Deployment>) | undefined,
): Promise<SystemMap> {
  const unchecked = new Set<string>()
  const { rows, sampled } = await sampleLedgers(system, files.length > 0)
  const routes = await readRoutes(deployment).catch((error: unknown) => {
    unchecked.add(`the routes of the relay (${errorName(error)})`)
    return []
  })
  // A worker is in no list of consumers, but its name is in the ledger.
  const byConsumer = Map.groupBy(rows, (row) => consumerOf(system, row)?.name ?? row.name.replace(/\/.*/, ''))
  const consumers = distinct([...system.consumers.map(({ name }) => name), ...byConsumer.keys()]).map((name) => {
    const file = files.find((one) => one.name === name)
    const own = system.consumers.filter((one) => one.name === name)
    const detail = file?.file ?? describeRoutes(routes, (to) => isQueueOf(own, to))
    return { name, detail, handlers: handlersOf(byConsumer.get(name) ?? [], file) }
  })
  const foreign = routes.flatMap(({ to }) => to).filter((to) => !isQueueOf(system.consumers, to))
  const others = distinct(foreign.map(({ name }) => name)).map((name) => ({
    name,
    detail: describeRoutes(routes, (to) => to.name === name),
  }))
  return { ...linksOf(rows), consumers, others, sampled, unchecked: [...unchecked] }
}

async function readRoutes(deployment: (() => Promise<Deployment>) | undefined): Promise<readonly RouteSetting[]> {
  const relay = (await deployment?.())?.relay
  return relay === undefined ? [] : readRelaySettings(relay.environment).routes
}

function isQueueOf(consumers: readonly ConsumerResources[], { queueUrl }: DestinationSetting): boolean {
  return queueUrl !== undefined && consumers.some((consumer) => queueName(consumer.queueUrl) === queueName(queueUrl))
}

function describeRoutes(routes: readonly RouteSetting[], leadsHere: (to: DestinationSetting) => boolean): string {
  return routes
    .filter(({ to }) => to.some(leadsHere))
    .map(
      ({ source = 'any source', type = 'all types' }) =>
        `${[type].flat().join(', ')} from ${[source].flat().join(', ')}`,
    )
    .join('; ')
}

function handlersOf(rows: readonly LedgerRow[], file: DevFile | undefined): readonly MapHandler[] {
  const outline = file?.outline
  const known =
    outline?.handlers.map(({ name, types }) => ({ name: `${outline.name}/${name}`, types })) ??
    rows
      .map(({ name, event }) => ({ name, types: event === undefined ? [] : [event.type] }))
      .sort((a, b) => a.name.localeCompare(b.name))
  return Array.from(
    Map.groupBy(known, ({ name }) => name),
    ([name, own]) => ({
      name,
      takes: distinct(own.flatMap(({ types }) => types)).sort(),
      writes: distinct(rows.flatMap((row) => (row.name === name && row.wrote?.map(({ type }) => type)) || [])).sort(),
    }),
  )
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

function distinct<Value>(values: readonly Value[]): Value[] {
  return [...new Map(values.map((value) => [JSON.stringify(value), value])).values()]
}
