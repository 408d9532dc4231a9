import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { type Clock, systemClock } from '../base/clock.ts'
import { checkClient, checkOptions, inRange, invalidSetting, isText } from '../base/options.ts'
import { type Instruments, type Logger, type MetricKey, safeInstruments, type Telemetry } from '../base/telemetry.ts'
import { createTimeBudget } from '../base/time-budget.ts'
import { logPatterns, patternsInRoutes } from '../deployment/patterns.ts'
import { createDynamoRowStore } from '../engine/dynamo-row-store.ts'
import { type Destination, openRun } from '../engine/run.ts'
import { readRow } from '../table/read-row.ts'
import { KEEP_RELAYED_SECONDS } from '../table/row.ts'
import type { RowStore } from '../table/row-store.ts'
import { compileRoutes, createSentTo, outgoingMessage, type Route, type Routing } from './destinations.ts'
import { type HintQueues, type Hints, openHints } from './hints/hint.ts'
import type { HintingRun } from './hints/send-hints.ts'
import { createPause, createSender, type DestinationPause, type Sender } from './sender.ts'

/** Options of the relay and the sweeper. Give both the same routes. */
export type RelayOptions = {
  /** A DynamoDB client. */
  readonly client: DynamoDBClient
  /** The outbox table. */
  readonly tableName: string
  /** Which events go where. */
  readonly routes: readonly Route[]
  /**
   * The relay's own queues, from `createSqsHints`. With them, a busy group delays no other event, and timers fire within
   * about a second. Default: no queues.
   */
  readonly hints?: HintQueues
  /** Only events that were written in this Region are sent. Default: the client's Region. */
  readonly region?: string
  /**
   * Regions that are down. Their events are sent from here. While this is set, no relay may run in these Regions.
   * Otherwise a group would be sent from two places. Default: no Regions.
   */
  readonly takeOverRegions?: readonly string[]
  /**
   * How long an event is kept after it was sent, in seconds: 1–365 days. While it is kept, its `key` cannot be
   * written again. Default: 604,800, which is 7 days.
   *
   * It must be a day at least. Otherwise a group could give out the same `auto` number twice on one day.
   */
  readonly keepRelayedSeconds?: number
  /** The clock to use. Set it in tests. Default: the system clock. */
  readonly clock?: Clock
  /** Gets the log lines. It never gets data, keys or groups. Default: JSON lines on the console. */
  readonly logger?: Logger
  /** Counts what happens, for your metrics. Default: nothing is counted. */
  readonly telemetry?: Telemetry
}

export const RELAY_OPTIONS = {
  client: true,
  tableName: true,
  routes: true,
  hints: true,
  region: true,
  takeOverRegions: true,
  keepRelayedSeconds: true,
  clock: true,
  logger: true,
  telemetry: true,
} satisfies Record<keyof RelayOptions, true>

const KEEP = { min: 86_400, max: 31_536_000, default: KEEP_RELAYED_SECONDS, unit: 'seconds' }

/**
 * Checks the options at once. The function that it returns adds the client's Region, because the client may have to look
 * it up.
 */
export function wireRelay(owner: string, options: RelayOptions): WiredRelay {
  return wireRelayWith(owner, options, () => safeInstruments(options))
}

export type WiredRelay = () => Promise<RelayDeps & { readonly region: string }>

/** The same with a logger and telemetry that never throw. The deployed relay has its own, and so needs no adapters for others. */
export function wireRelayWith(owner: string, options: RelayOptions, instruments: () => Instruments): WiredRelay {
  checkOptions(owner, options, RELAY_OPTIONS)
  const { client, tableName, routes, takeOverRegions = [], clock = systemClock } = options
  checkClient('client', client, 'DynamoDB')
  if (!isText(tableName)) throw invalidSetting('tableName', 'must be the name of the outbox table')
  if (options.region !== undefined && !isText(options.region))
    throw invalidSetting('region', 'must be the name of a Region')
  if (!Array.isArray(takeOverRegions) || !takeOverRegions.every(isText))
    throw invalidSetting('takeOverRegions', 'must be an array of names of Regions')
  const wiring = {
    store: createDynamoRowStore({ client, tableName, clock }),
    routing: compileRoutes(routes),
    keepSeconds: inRange('keepRelayedSeconds', options.keepRelayedSeconds, KEEP),
    pauses: new Map(),
    hints: openHints(options.hints),
    clock,
    ...instruments(),
  }
  logPatterns(wiring.logger, patternsInRoutes(routes))
  return async () => {
    const { region = await client.config.region() } = options
    return { ...wiring, region, regions: new Set([region, ...takeOverRegions]) }
  }
}

/** What all runs of a relay or sweeper share. */
export type RelayDeps = {
  /** By name of the destination. They are kept between invocations, until the process ends. */
  readonly pauses: Map<string, DestinationPause>
  readonly hints?: Hints
  readonly store: RowStore
  readonly routing: Routing
  /** The Regions whose rows are sent. */
  readonly regions: ReadonlySet<string>
  readonly clock: Clock
  readonly telemetry: Telemetry
  readonly logger: Logger
  /** How long a relayed row is kept, in seconds. */
  readonly keepSeconds: number
}

/** What one invocation works with, beyond what the engine needs. */
export type RelayRun = HintingRun & {
  readonly regions: ReadonlySet<string>
  readonly senders: readonly Sender[]
  /** For the heartbeat. */
  readonly routes: Routing['outline']
  /** When the time is up, in ms. */
  readonly end: number
  /** What was counted so far. */
  readonly counted: (metric: MetricKey) => number
}

/** `remainingMs` is the time that the invocation has left. */
export function beginRun(deps: RelayDeps, remainingMs: number): RelayRun {
  const { store, routing, regions, clock, logger, keepSeconds, pauses } = deps
  const counts = new Map<MetricKey, number>()
  const telemetry: Telemetry = {
    count: (metric, value = 1) => {
      counts.set(metric, (counts.get(metric) ?? 0) + value)
      deps.telemetry.count(metric, value)
    },
  }
  const budget = createTimeBudget(clock, remainingMs)
  const shared = { clock, budget, telemetry, logger }
  const senders = routing.publishers.map((publisher) => {
    const pause = pauses.get(publisher.name) ?? createPause(clock)
    pauses.set(publisher.name, pause)
    return createSender({ ...shared, publisher, pause })
  })
  const isSilent = (): boolean => senders.length > 0 && senders.every((sender) => sender.paused())
  // A pause protects the other destinations. If all are paused, each invocation may check whether the outage is over.
  if (isSilent()) for (const pause of pauses.values()) pause.lift()
  const hints = deps.hints ?? openHints()
  const destinations = senders.map(({ name, send, paused }): [string, Destination] => [
    name,
    { paused, send: (row, notAfter) => send(outgoingMessage(row), notAfter) },
  ])
  const run = openRun({
    ...shared,
    store,
    keepSeconds,
    read: (image) => readRow(image, regions),
    destinations: new Map(destinations),
    destinationsOf: routing.destinationsOf,
    over: () => budget.over() || isSilent(),
    sentTo: createSentTo(routing),
    onThrottled: () => {
      hints.throttledAt = clock.now()
    },
  })
  return {
    ...run,
    regions,
    senders,
    routes: routing.outline,
    hints,
    call: budget.call,
    timeIsUp: budget.over,
    end: budget.end,
    counted: (metric) => counts.get(metric) ?? 0,
  }
}
