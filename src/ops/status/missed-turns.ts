import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import { countSince } from '../../ledger/format/series.ts'
import { lastDue, turnOf } from '../../ledger/format/state.ts'
import { intervalOf } from '../../ledger/rate-limits/dynamo-limits.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { ifAllowed } from '../unchecked.ts'
import type { OpenEvent } from './open-events.ts'

/*
 * Detects starvation under a shared rate limit. Handlers that use the same limit name draw from one counter. If they
 * configure different rates, the faster handler can use up all the capacity. Each event of the slower handler is then
 * rescheduled whenever its time comes, so its backlog looks on schedule but never drains.
 */

const STARVED_MS = 600_000
/**
 * The threshold for reporting a handler as starved by another handler under the same rate limit: more than this
 * fraction of its recently due calls had to be rescheduled.
 */
const MOST = 0.75
const MISSES_IN_A_ROW = 10
const SAMPLE_ROWS = 500

/**
 * Returns since when these waiting events have kept being rescheduled because another handler uses up their shared rate
 * limit, in epoch milliseconds. Returns undefined unless that has lasted at least ten minutes.
 */
export async function readStarvedSince(
  ledger: LedgerTable,
  limit: Rate,
  waiting: readonly OpenEvent[],
): Promise<number | undefined> {
  const now = ledger.clock.now()
  const windowMs = Math.max(STARVED_MS, 2 * intervalOf(limit))
  const from = now - windowMs

  // Read the full ledger rows for a sample of the rescheduled events. The GSI does not show why an event was
  // rescheduled: another handler may have used up the rate limit, the event may have failed, or the limit may have
  // changed.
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
  // Estimate how many calls were due in the last `windowMs`, to compare with the missed calls. That number is not
  // stored, so use the calls that are due in the next `windowMs`. If the backlog ends before then, assume at least the
  // full configured rate.
  const upcoming = waiting.filter(({ row }) => lastDue(row) <= now + windowMs).length
  const turns = upcoming < waiting.length ? upcoming : Math.max(upcoming, windowMs / intervalOf(limit))

  // With only a few waiting events, the share of missed calls may never reach the threshold (`MOST`). So also report
  // starvation if a single event has missed its scheduled call many times in a row.
  const keepsMissing = misses.some(({ count, at }) => count >= MISSES_IN_A_ROW && at >= from)
  return keepsMissing || recentMisses > MOST * turns ? since : undefined
}
