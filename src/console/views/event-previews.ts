import { omitUndefined } from '../../base/members.ts'
import type { WrittenEffect } from '../../ops/find/chain.ts'
import type { FoundEvent } from '../../ops/find/find-event.ts'
import { stateNameInListing } from '../../ops/state-names.ts'
import { openEntries } from '../../ops/store/open-lists.ts'
import { type CheckedSystem, ledgers } from '../../ops/system.ts'
import type { Unchecked } from '../../ops/unchecked.ts'
import type { CountedEvent, DevTools } from './api.ts'
import { isFailed } from './describe-state.ts'
import { byAttention } from './fold.ts'
import { localLines, readLocalTables } from './local-events.ts'

/* Reads the states of many events in bulk, instead of with one request each. */

export type EventPreview = Pick<CountedEvent, 'stateName' | 'failure'> & {
  readonly effects: Iterable<WrittenEffect> | AsyncIterable<WrittenEffect>
}

/** Returns the state and follow-up events of every event in the local `dev` tables, keyed by id. */
export async function readLocalPreviews(
  system: CheckedSystem,
  dev: DevTools,
): Promise<ReadonlyMap<string, EventPreview>> {
  const tables = await readLocalTables(system)
  const ledgerEntries = Map.groupBy(tables.ledgerRows, ({ id }) => id)
  const effectsOf = (id: string): readonly WrittenEffect[] =>
    (ledgerEntries.get(id) ?? []).flatMap(({ name, wrote = [] }) => wrote.map((names) => ({ names, writtenBy: name })))

  return new Map(
    localLines(tables, dev).map(({ id, stateName, failure }) => [
      id,
      { stateName, ...omitUndefined({ failure }), effects: effectsOf(id) },
    ]),
  )
}

type OpenEvent = Omit<EventPreview, 'effects'> & { readonly id: string; readonly names: FoundEvent['names'] }

/** The maximum number of rows read from each ledger table. It applies separately to dead letters and to retries. */
const MAX_OPEN = 5000

/**
 * Reads the events that have failed or are waiting in a handler, including those blocked behind a dead letter. The most
 * severe come first. `isWhole` is true if the list is complete.
 */
export async function readOpenEvents(
  system: CheckedSystem,
): Promise<{ readonly open: readonly OpenEvent[]; readonly isWhole: boolean }> {
  const unchecked: Unchecked = new Set()
  const open: OpenEvent[] = []
  let isCut = false

  const read = async (entries: ReturnType<typeof openEntries>): Promise<void> => {
    let seen = 0
    for await (const { id, event, state, redrivenAt, row } of entries) {
      if (++seen > MAX_OPEN) {
        isCut = true
        return
      }

      const stateName = stateNameInListing({ state, redriven: redrivenAt })
      if (stateName === 'handled' || state === 'unknown') continue
      open.push({
        id,
        names: event,
        stateName,
        ...omitUndefined({ failure: isFailed(stateName) ? row?.failure : undefined }),
      })
    }
  }

  const lists = ['dead', 'retrying'] as const
  await Promise.all(
    ledgers(system).flatMap((ledger) => lists.map((list) => read(openEntries(ledger, { list }, unchecked)))),
  )
  return { open: open.sort((a, b) => byAttention(a.stateName, b.stateName)), isWhole: !isCut && unchecked.size === 0 }
}
