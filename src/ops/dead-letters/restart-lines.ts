import { restartLine } from '../../ledger/dynamo-limits.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerEntry } from '../../ledger/ledger-entries.ts'
import type { Rate } from '../../ledger/ledger-row.ts'
import { rateOf } from '../planned-waits.ts'

/**
 * Frees the times that a rate limit has reserved for discarded events. Otherwise new events would wait behind those
 * unused reservations.
 */
export type LineRestarts = {
  /** Remembers the rate limit of a discarded row, if its reserved time is still in the future. */
  readonly add: (discarded: LedgerEntry) => void
  /**
   * Clears the reservations of each rate limit passed to `add`, with one `UpdateItem` per limit. Limits with a `key`
   * function are not cleared: they have one counter per key value, and ledger rows do not store that value.
   */
  readonly restart: () => Promise<void>
}

export function createLineRestarts(): LineRestarts {
  const lines = new Map<string, { readonly ledger: LedgerTable; readonly rate: Rate }>()
  return {
    add: ({ ledger, row }) => {
      if (row?.turn === undefined || row.turn.at <= ledger.clock.now()) return
      const rate = rateOf(row.turn)
      lines.set(JSON.stringify([ledger.tableName, rate]), { ledger, rate })
    },
    restart: async () => {
      for (const { ledger, rate } of lines.values()) await restartLine(ledger, { ...rate, key: '' })
    },
  }
}
