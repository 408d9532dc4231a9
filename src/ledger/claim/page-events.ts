import { formatSequence } from '../../event/event.ts'
import { type LedgerTable, pageKey } from '../format/items.ts'
import { type LedgerKey, parseDetails, type WrittenEvent } from '../format/ledger-row.ts'
import { readItems } from '../store/dynamo-reads.ts'
import { type LedgerUnavailable, unavailable } from '../store/unavailable.ts'

/** Reads the follow-up events of the pages that these runs of a handler have committed. Never rejects. */
export type PageEvents = (
  key: LedgerKey,
  runs: readonly number[],
) => Promise<readonly WrittenEvent[] | LedgerUnavailable>

/** It reads by key, because a consumer's role may not query the ledger. */
export function createPageEvents(table: LedgerTable): PageEvents {
  return (key, runs) => {
    const keys = runs.map((run) => pageKey(key, formatSequence(run)))
    return readItems(table, keys).then(
      (items) => items.flatMap((item) => parseDetails(item ?? {}).wrote ?? []),
      unavailable,
    )
  }
}
