import { stateNameInListing } from '../state-names.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'

/* Lets a confirmation act only on what its dry run has shown. An id is not enough, because its event can fail again. */

/** The results of {@link stampOf} for the events that a run may change. Undefined allows all. */
export type Seen = ReadonlySet<string> | undefined

/** Identifies one round of an event in one handler. For an outbox row, `round` is the number of its redrives. */
export function stampOf(item: DeadItem, round: number | undefined): string {
  const state = stateNameInListing(item)
  // An event that is being tried again keeps changing between these states.
  const isUnderWay = ['running', 'retrying', 'waiting'].includes(state)
  return JSON.stringify([item.handler, item.id, round, isUnderWay ? 'under way' : state])
}

export function wasSeen(seen: Seen, { item, round }: { readonly item: DeadItem; readonly round?: number }): boolean {
  return seen?.has(stampOf(item, round)) ?? true
}
