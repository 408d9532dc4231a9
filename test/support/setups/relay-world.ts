import type { Logger, MetricKey } from '../../../src/base/telemetry.ts'
import { compileRoutes, type Route } from '../../../src/destination/destinations.ts'
import { type HintQueues, openHints } from '../../../src/relay/hints/hint.ts'
import { relayBatch } from '../../../src/relay/relay.ts'
import { beginRun, type RelayDeps } from '../../../src/relay/run.ts'
import type { StreamRecord } from '../../../src/relay/stream-record.ts'
import { type SweepReport, sweep } from '../../../src/relay/sweep/sweeper.ts'
import type { RowImage } from '../../../src/table/read-row.ts'
import { createManualClock, type ManualClock } from '../../../src/testing/clocks.ts'
import { streamRecord } from '../../../src/testing/lambda-events.ts'
import { REGION } from '../outbox-rows.ts'
import { createFakeQueue, type FakeQueue } from '../services/fake-queue.ts'
import { createRowTable, type RowTable } from '../services/row-table.ts'

export type LogLine = { readonly level: string; readonly message: string; readonly fields: Record<string, unknown> }

export type RelayWorld = {
  readonly store: RowTable
  readonly queue: FakeQueue
  readonly clock: ManualClock
  readonly counts: Map<MetricKey, number>
  readonly log: LogLine[]
  readonly deps: RelayDeps
  /** Stores rows, and passes their records to the relay. */
  readonly relay: (images: readonly RowImage[], options?: { remainingMs?: number }) => Promise<string[]>
  /** Passes records to the relay unchanged. Returns the numbers of those that Lambda should retry. */
  readonly relayRecords: (records: readonly StreamRecord[], options?: { remainingMs?: number }) => Promise<string[]>
  readonly sweep: (options?: { remainingMs?: number }) => Promise<SweepReport>
}

/**
 * Relay and sweeper with the fake DynamoDB, one strict queue (or the given routes), and a clock that moves while they
 * wait.
 */
export function createRelayWorld(
  options: { routes?: (queue: FakeQueue, clock: ManualClock) => Route[]; regions?: string[]; hints?: HintQueues } = {},
): RelayWorld {
  const clock = createManualClock()
  const store = createRowTable(clock)
  const queue = createFakeQueue('queue', clock)
  const counts = new Map<MetricKey, number>()
  const log: LogLine[] = []
  const line = (level: string) => (message: string, fields: Record<string, unknown>) =>
    log.push({ level, message, fields })
  const logger: Logger = { info: line('info'), warn: line('warn'), error: line('error') }
  const deps: RelayDeps = {
    store,
    clock,
    logger,
    routing: compileRoutes(options.routes?.(queue, clock) ?? [{ to: queue }]),
    regions: new Set(options.regions ?? [REGION]),
    telemetry: { count: (metric, value = 1) => counts.set(metric, (counts.get(metric) ?? 0) + value) },
    keepSeconds: 604_800,
    breakers: new Map(),
    probesEarly: true,
    hints: openHints(options.hints),
  }
  const ofSweeper = { breakers: new Map(), probesEarly: false }
  const relayRecords: RelayWorld['relayRecords'] = async (records, { remainingMs = 120_000 } = {}) => {
    const { batchItemFailures } = await driven(clock, relayBatch(beginRun(deps, remainingMs), records))
    return batchItemFailures.map(({ itemIdentifier }) => itemIdentifier)
  }
  return {
    store,
    queue,
    clock,
    counts,
    log,
    deps,
    relayRecords,
    relay: (images, given) => {
      for (const image of images) store.put(image)
      return relayRecords(records(images), given)
    },
    sweep: ({ remainingMs = 60_000 } = {}) =>
      driven(clock, sweep(beginRun({ ...deps, ...ofSweeper }, remainingMs), REGION, store)),
  }
}

/** One record per row, numbered from 1. */
export function records(images: readonly RowImage[]): StreamRecord[] {
  return images.map((image, index) => streamRecord({ newImage: image as never, sequence: index + 1 }) as StreamRecord)
}

/** The number of a record from `records`. */
export function numbered(number: number): string {
  return String(number).padStart(21, '0')
}

/** Moves the clock in small steps until the promise settles. So sleeps end, and time limits too. */
export async function driven<T>(clock: ManualClock, promise: Promise<T>, step = 20): Promise<T> {
  let open = true
  const settled = promise.finally(() => {
    open = false
  })
  settled.catch(() => {})
  while (open) await clock.advance(step)
  return settled
}
