import type { WithUnchecked } from '../unchecked.ts'

export type MapHandler = {
  readonly name: string
  /** The event types that the handler subscribes to. Empty if they are unknown. */
  readonly takes: readonly string[]
  /** The event types that the handler writes, according to its `emits` option and the sampled ledger rows. */
  readonly writes: readonly string[]
  /**
   * Event types that the handler subscribes to, but that no route delivers to it. Absent if there are none, or if the
   * routes are unknown.
   */
  readonly unrouted?: readonly string[]
}

export type MapConsumer = {
  readonly name: string
  /** Display text: the consumer's file name under the `dev` command, otherwise a description of its routes. */
  readonly detail: string
  readonly handlers: readonly MapHandler[]
  /** A note for the user that explains which information about this consumer is missing. */
  readonly note?: string
}

export type SystemMap = WithUnchecked & {
  /**
   * The event sources: those listed in the routes, and those of events in the ledger that no known handler wrote. An
   * empty `name` means any source, and empty `types` means all types.
   */
  readonly sources: readonly { readonly name: string; readonly types: readonly string[] }[]
  readonly consumers: readonly MapConsumer[]
  /** The edges of the map: events flow from the source or handler in `from` to the handler in `to`. */
  readonly links: readonly { readonly kind: 'source' | 'handler'; readonly from: string; readonly to: string }[]
  /** Destinations that are not the queue of a known consumer, with their routes. */
  readonly others: readonly { readonly name: string; readonly detail: string }[]
  /**
   * True if only a sample of the ledger rows was read, so `writes` and the links between handlers may be incomplete.
   */
  readonly sampled: boolean
}
