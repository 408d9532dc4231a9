import type { FoundEvent } from '../find/find-event.ts'
import type { CheckedSystem } from '../system.ts'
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
    const names = findProgress(event).owedBy.flatMap(({ name, state }) => (state === 'not started' ? name : []))
    const isUnknown = doubts.size > 0 && event.handlings.length === 0 && event.row !== undefined
    if (names.length > 0 || isUnknown) queued.set(event.id, names)
  }
  return queued
}
