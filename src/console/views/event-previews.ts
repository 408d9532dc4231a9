import { omitUndefined } from '../../base/members.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import type { Effect } from '../../ledger/operations/dynamo-pages.ts'
import { stateNameInListing } from '../../ops/state-names.ts'
import { openEntries } from '../../ops/store/open-lists.ts'
import { type CheckedSystem, ledgers } from '../../ops/system.ts'
import type { SkippedChecks } from '../../ops/unchecked.ts'
import type { CountedEvent, DevTools } from './api.ts'
import { isFailed } from './describe-state.ts'
import { byAttention } from './fold.ts'
import { localLines, readLocalTables } from './local-events.ts'

/* Reads the states of many events in bulk, instead of with one request each. */

type WrittenEffect = Pick<Effect, 'names' | 'writtenBy'>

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

type OpenEvent = Omit<EventPreview, 'effects'> & { readonly id: string; readonly names: EventNames | undefined }

/** The maximum number of rows read from each ledger table. It applies separately to dead letters and to retries. */
const MAX_OPEN = 5000

/**
 * Reads the events that have failed or are waiting in a handler, including those blocked behind a dead letter. The most
 * severe come first. `isWhole` is true if the list is complete.
 */
export async function readOpenEvents(
  system: CheckedSystem,
): Promise<{ readonly open: readonly OpenEvent[]; readonly isWhole: boolean }> {
  const unchecked: SkippedChecks = new Set()
  const open: OpenEvent[] = []
  let isCut = false

  const read = async (ledger: LedgerTable, list: 'dead' | 'retrying'): Promise<void> => {
    let seen = 0
    for await (const { id, event, state, redrivenAt, row } of openEntries(ledger, { list }, unchecked)) {
      if (++seen > MAX_OPEN) {
        isCut = true
        return
      }

      if (state === 'done' || state === 'unknown') continue
      const stateName = stateNameInListing({ state, redriven: redrivenAt })
      open.push({
        id,
        names: event,
        stateName,
        ...omitUndefined({ failure: isFailed(stateName) ? row?.failure : undefined }),
      })
    }
  }

  await Promise.all(ledgers(system).flatMap((ledger) => [read(ledger, 'dead'), read(ledger, 'retrying')]))
  return { open: open.sort((a, b) => byAttention(a.stateName, b.stateName)), isWhole: !isCut && unchecked.size === 0 }
}
