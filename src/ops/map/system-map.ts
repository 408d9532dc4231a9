import type { MaybeUnchecked } from '../unchecked.ts'

export type MapHandler = {
  readonly name: string
  /** Empty if its types are not known. */
  readonly takes: readonly string[]
  /** The types in its `emits`, and those that it has written, as far as the ledger rows that were read show. */
  readonly writes: readonly string[]
  /** Those of `takes` that no route sends to it. Absent if there are none, or if the routes are not known. */
  readonly unrouted?: readonly string[]
}

export type MapConsumer = {
  readonly name: string
  /** Its file in `dev`, or the routes that lead to it. */
  readonly detail: string
  readonly handlers: readonly MapHandler[]
  /** What is not known about it. */
  readonly note?: string
}

export type SystemMap = MaybeUnchecked & {
  /**
   * The sources that the routes name. An empty `name` stands for any source, and empty `types` for all. Also the
   * sources whose events no known handler has written.
   */
  readonly sources: readonly { readonly name: string; readonly types: readonly string[] }[]
  readonly consumers: readonly MapConsumer[]
  /** Events go from this source or handler to that handler. */
  readonly links: readonly { readonly kind: 'source' | 'handler'; readonly from: string; readonly to: string }[]
  /** Destinations that are not the queue of a known consumer, with their routes. */
  readonly others: readonly { readonly name: string; readonly detail: string }[]
  /** Some ledger rows were not read, so `writes` and the links between handlers may lack something. */
  readonly sampled: boolean
}
