import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { shellQuote } from '../../base/words.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { EventNames } from '../../ledger/format/ledger-row.ts'
import { readEffects } from '../../ledger/operations/dynamo-pages.ts'
import { type LedgerEntry, readLedgerEntries, readTombstones } from '../../ledger/store/ledger-entries.ts'
import type { ProgressOptions } from '../progress.ts'
import { readRowsWithoutData } from '../store/dynamo-outbox-rows.ts'
import { joinLedgers, readFromAllLedgers, type StoredEvent } from '../store/read-event.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { handlersOfType } from '../wiring/known-handlers.ts'
import { deniedAmong, deniedText, type Recipients, readRecipients } from '../wiring/recipients.ts'
import { ignores } from '../wiring/version-history.ts'
import { rowKeyOf } from './find-event.ts'

/*
 * Reads all follow-up events of an event in batches of 100. The traversal in `chain.ts` needs one query per event,
 * which is too slow for a fan-out. Each ledger row lists the follow-up events that its handler wrote, and only these
 * lists are used. The event header that names a parent is ignored, because any producer can set it.
 */

export type Effect = StoredEvent & { readonly names: EventNames }

type EffectRef = Pick<Effect, 'id' | 'names'>

type Walk = ProgressOptions & {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  /**
   * Also reads each event's outbox row, to determine which handlers have yet to run. Otherwise only ledger rows are
   * read, which is enough to traverse the tree.
   */
  readonly withOwed: boolean
  /**
   * The ids of events that the caller has already checked. The traversal counts these events, but does not read them or
   * their children. So include only events that have no follow-up events.
   */
  readonly settled?: ReadonlySet<string>
  /** The ids of the events at which the traversal starts. One of them can follow from another, and is then left out. */
  readonly roots?: ReadonlySet<string>
  /** The maximum number of follow-up events to visit. */
  readonly most?: number
}

/**
 * `ids` lists the follow-up events found. `isWhole` is true if the traversal covered the entire tree as it currently
 * exists.
 */
type WalkResult = { readonly ids: ReadonlySet<string>; readonly isWhole: boolean }

/**
 * Called with up to 100 follow-up events. Returns the ledger rows whose own follow-up events should be traversed next.
 */
type Visit = (effects: readonly Effect[]) => Promise<readonly LedgerEntry[]> | readonly LedgerEntry[]

/**
 * Visits the direct and indirect follow-up events that the handlers in `causes` (given as ledger rows) have written. An
 * event's children are read only after `visit` has finished for that event.
 */
export async function walkAllEffects(walk: Walk, causes: readonly LedgerEntry[], visit: Visit): Promise<WalkResult> {
  const { signal, settled, roots, most = Number.POSITIVE_INFINITY } = walk
  const ids = new Set<string>()
  const stack = [namedBy(causes)]
  let isCut = false

  while (stack.length > 0 && !isCut && !signal?.aborted) {
    const batch: EffectRef[] = []
    for (let top = stack.at(-1); top !== undefined && batch.length < KEYS_PER_READ && !isCut; top = stack.at(-1)) {
      const { done, value: effect } = await top.next()
      if (done) stack.pop()
      else if (ids.has(effect.id) || roots?.has(effect.id)) continue
      else if (ids.size === most) isCut = true
      else if (ids.add(effect.id) && !settled?.has(effect.id)) batch.push(effect)
    }

    if (batch.length > 0) stack.push(namedBy(await visit(await readBatch(walk, batch))))
    walk.onProgress?.(ids.size)
  }

  return { ids, isWhole: stack.length === 0 && !isCut }
}

async function* namedBy(causes: readonly LedgerEntry[]): AsyncGenerator<EffectRef> {
  for (const cause of causes.filter(hasWritten))
    for await (const { names: written } of readEffects([cause])) {
      const { id, ...names } = written
      yield { id, names: { ...names, cause: cause.id } }
    }
}

/**
 * Whether this ledger row's handler may have written follow-up events. Normally `row.wrote` lists them. A handler that
 * works in pages lists them in separate items, so the answer for it is always true.
 */
export function hasWritten({ row }: LedgerEntry): boolean {
  return row?.wrote !== undefined || row?.paged !== undefined
}

async function readBatch(
  { system, recipients, withOwed }: Walk,
  batch: readonly EffectRef[],
): Promise<readonly Effect[]> {
  const keys = batch.flatMap(({ id, names }) =>
    handlersOfType(recipients, names.type).map(({ name, ledger }) => ({ id, name, ledger })),
  )
  const [ledgerEntries, rows] = await Promise.all([
    readInLedgers(keys),
    readRowsWithoutData(system, withOwed ? batch.map(({ id, names }) => rowKeyOf(id, names)) : []),
  ])

  // Match outbox rows to events by event id, not by row key. Once an event's row has expired, another event can reuse
  // its key.
  const rowsById = new Map(rows.map((row) => [row.summary.id, row]))
  const forgotten = rows.flatMap(({ summary }) => (summary.forgotten === undefined ? [] : summary.id))
  const tombstones = await Promise.all(ledgers(system).map((ledger) => readTombstones(ledger, forgotten)))
  const effects = batch.map(({ id, names }): Effect => {
    const known = joinLedgers(tombstones.flatMap((ofLedger) => ofLedger.get(id) ?? []))
    return { ...known, id, names, row: rowsById.get(id), ledgerEntries: ledgerEntries.get(id) ?? [] }
  })

  const unhandled = await readInLedgers(effects.flatMap((effect) => keysOfNoHandler(recipients, effect)))
  return effects.map((effect) => ({
    ...effect,
    ledgerEntries: [...effect.ledgerEntries, ...(unhandled.get(effect.id) ?? [])],
  }))
}

type Key = Pick<LedgerEntry, 'id' | 'name' | 'ledger'>

/**
 * Returns the ledger keys at which to look for dead letters that belong to no handler. A consumer stores those under
 * the name `<consumer>/-`. There is one key for each consumer that was sent the event, but has no handler row for it.
 */
function keysOfNoHandler(recipients: Recipients, { id, names, row, ledgerEntries }: Effect): readonly Key[] {
  return (row?.sent?.to ?? [])
    .flatMap((hash) => recipients.of(hash, row?.summary.region))
    .flatMap(({ nextVersion, ledger, owns }) => {
      const hasRow = ledgerEntries.some(
        (one) => one.ledger.tableName === ledger.tableName && owns(one.name, { type: names.type }),
      )
      return nextVersion === undefined || hasRow || ignores(nextVersion, names.type)
        ? []
        : { id, name: `${nextVersion.name}/-`, ledger }
    })
}

/** Batch-reads the ledger rows with these keys, and groups those that exist by event id. */
async function readInLedgers(keys: readonly Key[]): Promise<ReadonlyMap<string, readonly LedgerEntry[]>> {
  const tables = new Map<string, LedgerTable>(keys.map(({ ledger }) => [ledger.tableName, ledger]))
  const read = (ledger: LedgerTable): Promise<readonly LedgerEntry[]> =>
    readLedgerEntries(
      ledger,
      keys.filter((key) => key.ledger.tableName === ledger.tableName),
    )
  return Map.groupBy((await Promise.all([...tables.values()].map(read))).flat(), ({ id }) => id)
}

/** Returns the ids of an event and of all its direct and indirect follow-up events. */
export async function readTree(
  system: CheckedSystem,
  id: string,
  { unchecked, ...progress }: ProgressOptions & { readonly unchecked: Unchecked },
): Promise<ReadonlySet<string>> {
  const [recipients, { ledgerEntries }] = await Promise.all([readRecipients(system), readFromAllLedgers(system, id)])
  for (const consumer of deniedAmong(recipients)) unchecked.add(deniedText(consumer))

  const walk = { ...progress, system, recipients, withOwed: false }
  const { ids } = await walkAllEffects(walk, ledgerEntries, (effects) =>
    effects.flatMap((effect) => effect.ledgerEntries),
  )

  if (ledgerEntries.length === 0)
    unchecked.add(`the effects of ${shellQuote(id)}: no ledger knows this id. It is wrong, not started, or has expired`)
  for (const { name, nextVersion } of ids.size === 0 ? [] : recipients.all)
    if (nextVersion === undefined)
      unchecked.add(`what ${name} has written for effects: it has never stored its handlers`)

  return new Set([id, ...ids])
}
