import type { FoundEvent } from '../find/find-event.ts'
import type { CheckedSystem } from '../system.ts'
import { progressAmong } from '../wiring/handler-progress.ts'
import type { Recipients } from '../wiring/recipients.ts'

export const wasRelayed = ({ row }: FoundEvent): boolean => (row?.summary.state ?? 'relayed') === 'relayed'

/**
 * Maps each event id to the handlers that were sent the event but have not started it. Such handlers have no ledger row
 * yet that `forget` could mark as erased. An empty list means that no handler has started the event, and that it is
 * unknown which handlers will get it.
 */
export function findQueued(
  system: CheckedSystem,
  recipients: Recipients | undefined,
  events: readonly FoundEvent[],
): ReadonlyMap<string, readonly string[]> {
  const queued = new Map<string, readonly string[]>()
  const sent = events.filter(wasRelayed)
  if (recipients === undefined) return queued

  let isInDoubt = false
  const findProgress = progressAmong(system, recipients, () => {
    isInDoubt = true
  })

  for (const event of sent) {
    isInDoubt = false
    const names = findProgress(event).owedBy.flatMap(({ name, state }) => (state === 'not started' ? name : []))
    const isUnknown = isInDoubt && event.ledgerEntries.length === 0 && event.row !== undefined
    if (names.length > 0 || isUnknown) queued.set(event.id, names)
  }

  return queued
}
