import { readEvent } from '../../ledger/handlings.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { readProgress } from '../wiring/owed.ts'

/**
 * The handlers that an event was sent to, and that have not started it, by its id. They have no ledger row that `forget`
 * could close. The list is empty if none has started, and it is not known who gets the event.
 */
export async function findQueued(
  system: CheckedSystem,
  events: readonly FoundEvent[],
): Promise<ReadonlyMap<string, readonly string[]>> {
  const queued = new Map<string, readonly string[]>()
  const sent = events.filter(({ row }) => (row?.summary.state ?? 'relayed') === 'relayed')
  if (sent.length === 0) return queued
  const doubts: Unchecked = new Set()
  const findProgress = await readProgress(system, doubts)
  for (const event of sent) {
    doubts.clear()
    const names = findProgress(asUnforgotten(event)).owedBy.flatMap(({ name, state }) =>
      state === 'not started' ? name : [],
    )
    const isUnknown = doubts.size > 0 && event.handlings.length === 0 && event.row !== undefined
    if ((names.length > 0 || isUnknown) && !(await isEnded(system, event))) queued.set(event.id, names)
  }
  return queued
}

/** Elsewhere, no handler owes a forgotten event. But after a `forget` without `undelivered`, its message still runs. */
function asUnforgotten({ row, ...event }: FoundEvent): FoundEvent {
  if (row === undefined) return { ...event, row, forgotten: false }
  const { forgotten: _, ...summary } = row.summary
  return { ...event, row: { ...row, summary }, forgotten: false }
}

async function isEnded(system: CheckedSystem, { id, forgotten }: FoundEvent): Promise<boolean> {
  if (!forgotten) return false
  return (await Promise.all(ledgers(system).map((ledger) => readEvent(ledger, id)))).every((one) => one.isEnded)
}
