import type { ListedHold } from '../../base/held-group.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { nextTry } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { readHold } from '../../ledger/store/dynamo-reads.ts'
import { openEntries } from '../store/open-lists.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { appliesTo } from '../wiring/heirs.ts'
import { checkedLedgers, type Recipients } from '../wiring/recipients.ts'
import { type HeldLetter, holdsIn, isInHold } from './list-holds.ts'

/*
 * Does a group with parked events need an operator? After a redrive, its events can take hours to drain, for example
 * under a rate limit. The first rule that applies decides.
 *
 *   1. It has a dead letter that is not redriven.                                                  held
 *   2. In the last half hour, one of its events was redriven, running, waiting or paused.          draining
 *   3. In that time, the consumer has finished one of its events.                                  draining
 *   4. Otherwise. An interrupted command or a purge has left no message that would release it.     held
 */

/** `mayBeMore` is true if a limit has ended the count, and no draining group explains why there was so much to read. */
export type HoldCount = { readonly groups: number; readonly mayBeMore: boolean }

/** `until` is when the count must have ended, in epoch milliseconds. */
type Counting = { readonly system: CheckedSystem; readonly recipients: Recipients; readonly until: number }

/** The verifier counts in each invocation, so a flood of dead letters must not take its time or the ledger's capacity. */
const MAX_ENTRIES = 5000
const MAX_MS = 30_000
const STALLED_AFTER_MS = 30 * 60_000
const CONCURRENT_READS = 8

/** Rule 1. */
export function holdsItsGroup(entry: OpenEntry): boolean {
  return entry.state === 'dead' && entry.redrivenAt === undefined && isInHold(entry)
}

/** Counts the held groups from the ledgers' GSIs. It needs no copy in the DLQ. */
export async function countHolds(counting: Counting): Promise<HoldCount> {
  const { clock } = counting.system
  const since = clock.now() - STALLED_AFTER_MS
  const { holds, isWhole } = await listWithinLimits(counting)

  const alive = holds.filter(({ members }) => !members.some(({ entry }) => holdsItsGroup(entry)))
  const draining = new Set(alive.filter(({ members }) => members.some((one) => wasActive(counting, one, since))))

  // Rule 3.
  const end = Math.min(counting.until, clock.now() + MAX_MS)
  const undecided = alive.filter((hold) => !draining.has(hold))
  await forEachConcurrently(undecided, CONCURRENT_READS, async (hold) => {
    if (clock.now() >= end) return
    const { advanced = 0 } = (await ifAllowed(readHold(hold.head.ledger, hold.id), '', new Set())) ?? {}
    if (advanced > since) draining.add(hold)
  })

  return { groups: holds.length - draining.size, mayBeMore: !isWhole && draining.size === 0 }
}

/** Rule 2. */
function wasActive({ recipients }: Counting, { ledger, name, entry }: HeldLetter, since: number): boolean {
  const users = recipients.all.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  const pauses = users.flatMap(({ pauseEnds }) => pauseEnds)
  const wasPaused = pauses.some((pause) => pause.end > since && appliesTo(pause, name))
  return wasPaused || (entry.redrivenAt ?? nextTry(entry.row) ?? 0) > since
}

async function listWithinLimits({
  system,
  recipients,
  until,
}: Counting): Promise<{ readonly holds: readonly ListedHold<HeldLetter>[]; readonly isWhole: boolean }> {
  const end = Math.min(until, system.clock.now() + MAX_MS)
  let seen = 0
  let isWhole = true
  async function* entriesOf(ledger: LedgerTable): AsyncGenerator<OpenEntry> {
    for await (const entry of openEntries(ledger, { list: 'dead' }, new Set())) {
      yield entry
      seen += 1
      isWhole = seen < MAX_ENTRIES && system.clock.now() < end
      if (!isWhole) return
    }
  }

  const holds: ListedHold<HeldLetter>[] = []
  for (const ledger of checkedLedgers(recipients).values())
    if (isWhole) holds.push(...(await holdsIn(system, ledger, entriesOf(ledger))))
  return { holds, isWhole }
}
