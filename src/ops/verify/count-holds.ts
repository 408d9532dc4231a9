import { forEachConcurrently } from '../../base/pool.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { nextTry, placeInHold } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { readHold } from '../../ledger/store/dynamo-reads.ts'
import { openEntries } from '../store/open-lists.ts'
import { selectsHandler } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { VerifyContext } from './context.ts'
import { CONCURRENT_READS } from './look-up.ts'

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

type SeenHold = { readonly ledger: LedgerTable; readonly id: string; isDead: boolean; isDraining: boolean }

/** The verifier counts in each invocation, so a flood of dead letters must not take its time or the ledger's capacity. */
const MAX_ENTRIES = 5000
const MAX_MS = 30_000
const STALLED_AFTER_MS = 30 * 60_000

/** Returns the id of the hold that an entry is in, as its dead letter or as a parked event. */
function holdOfEntry({ state, row }: OpenEntry): string | undefined {
  return state === 'done' ? undefined : placeInHold(row)?.hold
}

/** Rule 1. */
export function holdsItsGroup(entry: OpenEntry): boolean {
  return entry.state === 'dead' && entry.redrivenAt === undefined && holdOfEntry(entry) !== undefined
}

/** Returns the ledgers of the consumers that can be checked, by table name. */
export function checkedLedgers({ recipients }: VerifyContext): ReadonlyMap<string, LedgerTable> {
  const followed = recipients.all.filter(({ unknown }) => unknown === undefined)
  return new Map(followed.map(({ ledger }) => [ledger.tableName, ledger]))
}

/** Counts the held groups from the ledgers' GSIs. It needs no copy in the DLQ. */
export async function countHolds(check: VerifyContext): Promise<HoldCount> {
  const { clock } = check.system
  const since = clock.now() - STALLED_AFTER_MS
  const { holds, isWhole } = await listHolds(check, since)

  const end = Math.min(check.until, clock.now() + MAX_MS)
  const undecided = holds.filter(({ isDead, isDraining }) => !isDead && !isDraining)
  await forEachConcurrently(undecided, CONCURRENT_READS, async (hold) => {
    if (clock.now() >= end) return
    const { advanced = 0 } = (await ifAllowed(readHold(hold.ledger, hold.id), '', new Set())) ?? {}
    hold.isDraining = advanced > since
  })

  const groups = holds.filter(({ isDead, isDraining }) => isDead || !isDraining).length
  return { groups, mayBeMore: !isWhole && groups === holds.length }
}

/** Applies rules 1 and 2. */
async function listHolds(
  check: VerifyContext,
  since: number,
): Promise<{ readonly holds: readonly SeenHold[]; readonly isWhole: boolean }> {
  const { clock } = check.system
  const end = Math.min(check.until, clock.now() + MAX_MS)
  const holds = new Map<string, SeenHold>()
  let seen = 0

  for (const [name, ledger] of checkedLedgers(check)) {
    const users = check.recipients.all.filter(({ ledgerTable }) => ledgerTable === name)
    const pauses = users.flatMap(({ pauseEnds }) => pauseEnds).filter((pause) => pause.end > since)
    for await (const entry of openEntries(ledger, { list: 'dead' }, new Set())) {
      const id = holdOfEntry(entry)
      if (id !== undefined) {
        const hold = holds.get(`${name} ${id}`) ?? { ledger, id, isDead: false, isDraining: false }
        const isPaused = pauses.some((pause) => selectsHandler(pause.name, entry.name))
        hold.isDead ||= holdsItsGroup(entry)
        hold.isDraining ||= isPaused || (entry.redrivenAt ?? nextTry(entry.row) ?? 0) > since
        holds.set(`${name} ${id}`, hold)
      }

      seen += 1
      if (seen >= MAX_ENTRIES || clock.now() >= end) return { holds: [...holds.values()], isWhole: false }
    }
  }
  return { holds: [...holds.values()], isWhole: true }
}
