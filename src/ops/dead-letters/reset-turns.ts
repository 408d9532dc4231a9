import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import { resetTurnCounter } from '../../ledger/rate-limits/dynamo-limits.ts'
import type { LedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { rateOf } from '../planned-waits.ts'

/**
 * A rate limit reserves a future start time for each waiting event. This frees the reservations of discarded events, so
 * that new events do not have to wait behind them.
 */
export type TurnResetter = {
  /** If the discarded event had a start time reserved in the future, remembers its rate limit for `restart`. */
  readonly add: (discarded: LedgerEntry) => void
  /**
   * Clears the reservations of each rate limit passed to `add`, with one `UpdateItem` per limit. Limits with a `key`
   * function are not cleared: they have one counter per key value, and ledger rows do not store that value.
   */
  readonly restart: () => Promise<void>
}

export function createTurnResetter(): TurnResetter {
  const lines = new Map<string, { readonly ledger: LedgerTable; readonly rate: Rate }>()
  return {
    add: ({ ledger, row }) => {
      if (row?.turn === undefined || row.turn.at <= ledger.clock.now()) return
      const rate = rateOf(row.turn)
      lines.set(JSON.stringify([ledger.tableName, rate]), { ledger, rate })
    },
    restart: async () => {
      for (const { ledger, rate } of lines.values()) await resetTurnCounter(ledger, { ...rate, key: '' })
    },
  }
}
