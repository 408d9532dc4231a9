import { restartLine } from '../../ledger/dynamo-limits.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { LedgerEntry } from '../../ledger/ledger-entries.ts'
import type { Rate } from '../../ledger/ledger-row.ts'
import { rateOf } from '../planned-waits.ts'

/** Discarded events keep their turns under a rate limit, so new events would wait behind them. This frees those turns. */
export type LineRestarts = {
  /** Notes the rate limit of a discarded row, if its turn is still ahead. */
  readonly add: (discarded: LedgerEntry) => void
  /** Sends one `UpdateItem` for each noted limit. It has no effect on a limit with `key`, because rows do not store that key. */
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
