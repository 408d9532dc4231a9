import type { LedgerTable } from '../../ledger/format/items.ts'
import { placeInHold } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { openEntries } from '../store/open-lists.ts'
import type { VerifyContext } from './context.ts'

/** `isWhole` is false if a limit has ended the count, so that there may be more groups. */
export type HoldCount = { readonly groups: number; readonly isWhole: boolean }

/** The verifier counts in each invocation, so a flood of dead letters must not take its time or the ledger's capacity. */
const MAX_ENTRIES = 5000
const MAX_MS = 30_000

/** Returns the id of the hold that an entry is in, as its dead letter or as a parked event. */
export function holdOfEntry({ state, row }: OpenEntry): string | undefined {
  return state === 'done' ? undefined : placeInHold(row)?.hold
}

/** Returns the ledgers of the consumers that can be checked, by table name. */
export function checkedLedgers({ recipients }: VerifyContext): ReadonlyMap<string, LedgerTable> {
  const followed = recipients.all.filter(({ unknown }) => unknown === undefined)
  return new Map(followed.map(({ ledger }) => [ledger.tableName, ledger]))
}

/**
 * Counts the held groups from the ledgers' GSIs. It needs neither a copy in the DLQ, nor a dead letter: parked events
 * count even if an interrupted command or an older consumer has resolved the one in front of them.
 */
export async function countHolds(check: VerifyContext): Promise<HoldCount> {
  const { clock } = check.system
  const end = Math.min(check.until, clock.now() + MAX_MS)
  const holds = new Set<string>()
  let seen = 0

  for (const [name, ledger] of checkedLedgers(check))
    for await (const entry of openEntries(ledger, { list: 'dead' }, new Set())) {
      const hold = holdOfEntry(entry)
      if (hold !== undefined) holds.add(`${name} ${hold}`)
      seen += 1
      if (seen >= MAX_ENTRIES || clock.now() >= end) return { groups: holds.size, isWhole: false }
    }
  return { groups: holds.size, isWhole: true }
}
