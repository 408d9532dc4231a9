import { intervalOf } from '../../ledger/dynamo-limits.ts'
import { readRows } from '../../ledger/dynamo-reads.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { Rate } from '../../ledger/ledger-row.ts'
import { countSince } from '../../ledger/series.ts'
import { lastDue, turnOf } from '../../ledger/state.ts'
import { ifAllowed } from '../unchecked.ts'
import type { OpenEvent } from './open-events.ts'

/*
 * Detects starvation under a shared rate limit. Handlers with the same limit name share one slot counter. If their
 * rates differ, the faster handler can take all slots. Each event of the slower handler then misses its turn and is
 * rescheduled, so its backlog appears to be on time but never drains.
 */

const STARVED_MS = 600_000
/** A handler counts as starved if it missed more than this fraction of its recently scheduled calls. */
const MOST = 0.75
const MISSES_IN_A_ROW = 10
const SAMPLE_ROWS = 500

/**
 * Returns when these events began to miss their scheduled calls under a shared rate limit, in epoch milliseconds.
 * Undefined unless this starvation has lasted at least ten minutes.
 */
export async function readStarvedSince(
  ledger: LedgerTable,
  limit: Rate,
  waiting: readonly OpenEvent[],
): Promise<number | undefined> {
  const now = ledger.clock.now()
  const windowMs = Math.max(STARVED_MS, 2 * intervalOf(limit))
  const from = now - windowMs
  // Sample the rescheduled events and read their full rows. The GSI does not show whether an event was rescheduled
  // because it was starved, because it failed, or because the limit changed.
  const requeued = waiting
    .filter(({ entry, row }) => row.changed > entry.since)
    .sort((a, b) => a.row.changed - b.row.changed)
  const every = Math.ceil(requeued.length / SAMPLE_ROWS)
  const sample = requeued.filter((_, n) => n % every === 0).map(({ entry }) => entry)
  if (sample.length === 0) return undefined
  const rows = (await ifAllowed(readRows(ledger, sample), '', new Set())) ?? []
  const misses = rows.flatMap((row) => turnOf(row)?.missed ?? [])
  const since = Math.min(now, ...misses.map((one) => one.since))
  if (now - since < STARVED_MS) return undefined

  const recentMisses = every * misses.reduce((sum, one) => sum + countSince(one, from), 0)
  // Estimate how many calls were due in the past window, which is not stored. If the backlog extends beyond the next
  // window, use that window's count. Otherwise assume at least the full rate.
  const upcoming = waiting.filter(({ row }) => lastDue(row) <= now + windowMs).length
  const turns = upcoming < waiting.length ? upcoming : Math.max(upcoming, windowMs / intervalOf(limit))
  // With only a few waiting events, the misses may never reach the `MOST` threshold. So one event that misses many
  // calls in a row counts as starvation too.
  const keepsMissing = misses.some(({ count, at }) => count >= MISSES_IN_A_ROW && at >= from)
  return keepsMissing || recentMisses > MOST * turns ? since : undefined
}
