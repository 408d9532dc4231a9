import type { LedgerRow } from '../../ledger/ledger-row.ts'
import type { HistoryEntry } from '../inspect/row-summary.ts'

/** What a handler has done with an event, and what operators have done. */
export type HandlerState = LedgerRow & {
  readonly history: readonly HistoryEntry[]
  /** @deprecated Use `round`. */
  readonly life?: number
}
