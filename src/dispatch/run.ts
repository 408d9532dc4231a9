import type { Clock } from '../base/clock.ts'
import { createPool } from '../base/pool.ts'
import type { Stop } from '../base/stop-reason.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { ParsedRow, PendingRow, RowImage } from '../table/read-row.ts'
import type { RowStore } from '../table/row-store.ts'
import { createMarker, type Marker, type MarkerOptions } from './marker.ts'

/** The maximum number of concurrent reads of the table. It bounds memory use, because each read can return 1 MB. */
const CONCURRENT_READS = 16

/** Where rows go: a queue, an event bus, or the handlers in this process. */
export type Destination = {
  /**
   * Sends a row's event. Never throws. The event is not sent after the time `notAfter` (epoch milliseconds). By then
   * the row was read too long ago, and another process may have sent it.
   */
  readonly send: (row: PendingRow, notAfter: number) => Promise<DeliveryResult>
  /**
   * True while the circuit breaker is open because the destination keeps failing. With `event`, true only if
   * the breaker would stop such an event.
   */
  readonly paused: (event?: Pick<PendingRow, 'source' | 'type' | 'due'>) => boolean
}

/** The outcome of sending one row to one destination. */
export type DeliveryResult =
  | { readonly status: 'accepted' }
  /**
   * The destination rejected the event permanently. If `reason` may contain customer data, `logged` is the text to log
   * instead. A worker sets `holds` if the group's later rows must wait for the dead letter, and `stop` if it is one.
   */
  | {
      readonly status: 'refused'
      readonly reason: string
      readonly logged?: string
      readonly holds?: boolean
      readonly stop?: Stop
    }
  | { readonly status: 'failed' | 'unsent' }

/**
 * The context for sending rows. It lasts for one invocation of the relay or the sweeper, or for the lifetime of a
 * worker.
 */
export type DispatchRun = {
  readonly clock: Clock
  readonly telemetry: Telemetry
  readonly logger: Logger
  /**
   * Parses and classifies a raw table item. It is injected because a relay and a worker are responsible for different
   * rows.
   */
  readonly read: (image: RowImage) => ParsedRow
  readonly destinations: ReadonlyMap<string, Destination>
  /**
   * Each destination's name once, in a list with those that send to the same FIFO queue, topic or bus. The destinations
   * of one list share the order of each group.
   */
  readonly namesByFifoResource: readonly (readonly string[])[]
  /** The names of a row's destinations. Undefined if no route matches the row. */
  readonly destinationsOf: (row: Pick<PendingRow, 'source' | 'type'>) => readonly string[] | undefined
  /** How long a relayed row is kept, in seconds. */
  readonly keepSeconds: number
  /** Returns true once no new work may start, for example because the Lambda timeout is near. */
  readonly over: () => boolean
  /** No send starts after this time, in epoch milliseconds. Default: no limit. */
  readonly sendsUntil?: number
  readonly marker: Marker
  /** Whether the log names the destinations that have rejected an event. A worker's destination has no public name. */
  readonly logsDestinations?: boolean
  /** Called after a row has been marked as dead. */
  readonly onDeadLetter?: () => void
  /** Called with the first row that waits behind a dead letter that holds its group. Never rejects. */
  readonly onHeld?: (row: PendingRow) => Promise<void>
  /**
   * Runs one request against the outbox table, with a concurrency limit and a timeout. Rejects if the request fails or
   * times out.
   */
  readonly callStore: <T>(request: (store: RowStore, signal: AbortSignal) => Promise<T>) => Promise<T>
}

export function createDispatchRun(options: Omit<DispatchRun, 'marker' | 'callStore'> & MarkerOptions): DispatchRun {
  const { store, budget } = options
  const reads = createPool(CONCURRENT_READS)
  return {
    ...options,
    marker: createMarker(options),
    callStore: (request) => reads.run(() => budget.call((signal) => request(store, signal))),
  }
}
