import type { Clock } from '../base/clock.ts'
import { createPool } from '../base/pool.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { PendingRow, RowImage, RowReading } from '../table/read-row.ts'
import type { RowStore } from '../table/row-store.ts'
import { createMarker, type Marker, type MarkerOptions } from './marker.ts'

/** How many reads of the table run at once. Each can return 1 MB. */
const CONCURRENT_READS = 16

/** Where rows go: a queue, an event bus, or the handlers in this process. */
export type Destination = {
  /** Sends a row. Never throws. From `notAfter` on (ms), the row is not sent, because it was read too long ago. */
  readonly send: (row: PendingRow, notAfter: number) => Promise<DeliveryResult>
  /** True while nothing is sent, because the destination did not answer. */
  readonly paused: () => boolean
}

/** What a destination did with a row. */
export type DeliveryResult =
  | { readonly status: 'accepted' }
  /** `logged`: what the log gets instead of a `reason` that may contain data. */
  | { readonly status: 'refused'; readonly reason: string; readonly logged?: string }
  | { readonly status: 'failed' | 'unsent' }

/** What the engine works with, for one invocation of relay or sweeper, or for the life of a worker. */
export type Run = {
  readonly clock: Clock
  readonly telemetry: Telemetry
  readonly logger: Logger
  /** Reads a row. A relay and a worker send different rows. */
  readonly read: (image: RowImage) => RowReading
  readonly destinations: ReadonlyMap<string, Destination>
  /** The names of a row's destinations. Undefined if no route matches the row. */
  readonly destinationsOf: (row: Pick<PendingRow, 'source' | 'type'>) => readonly string[] | undefined
  /** How long a relayed row is kept, in seconds. */
  readonly keepSeconds: number
  /** True when no new work may start. */
  readonly over: () => boolean
  readonly marker: Marker
  /** Sends one request to the table. Throws if it does not answer in time. */
  readonly ask: <T>(request: (store: RowStore, signal: AbortSignal) => Promise<T>) => Promise<T>
}

export function openRun(options: Omit<Run, 'marker' | 'ask'> & MarkerOptions): Run {
  const { store, budget } = options
  const reads = createPool(CONCURRENT_READS)
  return {
    ...options,
    marker: createMarker(options),
    ask: (request) => reads.run(() => budget.call((signal) => request(store, signal))),
  }
}
