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
   * Resets the backlog of each remembered rate limit with one `UpdateItem`. This has no effect on limits with a `key`,
   * because ledger rows do not store it.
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
