import { KEYS_PER_READ } from '../../aws/batch-read.ts'
import { readEffects } from '../../ledger/dynamo-pages.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import { type LedgerEntry, readLedgerEntries, readTombstones } from '../../ledger/ledger-entries.ts'
import type { EventNames } from '../../ledger/ledger-row.ts'
import type { ProgressOptions } from '../progress.ts'
import { readRowsWithoutData } from '../store/dynamo-outbox-rows.ts'
import { joinLedgers, readEverywhere, type StoredEvent } from '../store/read-event.ts'
import { type CheckedSystem, ledgers } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { handlersOfType } from '../wiring/known-handlers.ts'
import { deniedAmong, deniedText, type Recipients, readRecipients } from '../wiring/recipients.ts'
import { ignores } from '../wiring/version-history.ts'
import { shellWord } from '../words.ts'
import { rowKeyOf } from './find-event.ts'

/*
 * Reads all effects of an event, a hundred in a request. `chain.ts` needs a query for each, which is too slow for a
 * fan-out. Only the ledger's lists lead downwards: a header proves nothing, because a writer can set any.
 */

export type Effect = StoredEvent & { readonly names: EventNames }

type Named = Pick<Effect, 'id' | 'names'>

type Walk = ProgressOptions & {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  /** Also reads what says who owes an effect. Otherwise only the rows that can name further effects. */
  readonly withOwed: boolean
  /** These effects are counted, but not read again. They must have no effects of their own. */
  readonly settled?: ReadonlySet<string>
  /** It stops before it passes so many effects. */
  readonly most?: number
}

/** `ids`: of the effects that it has passed. `isWhole`: there are no others, so far. */
type Walked = { readonly ids: ReadonlySet<string>; readonly isWhole: boolean }

/** Gets up to a hundred effects. Returns their ledger rows, through which the walk goes on. */
type Visit = (effects: readonly Effect[]) => Promise<readonly LedgerEntry[]> | readonly LedgerEntry[]

/** Visits the effects below these ledger rows. It reads the effects of an event only after the visit of that event. */
export async function walkAllEffects(walk: Walk, causes: readonly LedgerEntry[], visit: Visit): Promise<Walked> {
  const { signal, settled, most = Number.POSITIVE_INFINITY } = walk
  const ids = new Set<string>()
  const stack = [namedBy(causes)]
  let isCut = false
  while (stack.length > 0 && !isCut && !signal?.aborted) {
    const batch: Named[] = []
    for (let top = stack.at(-1); top !== undefined && batch.length < KEYS_PER_READ && !isCut; top = stack.at(-1)) {
      const { done, value: effect } = await top.next()
      if (done) stack.pop()
      else if (ids.has(effect.id)) continue
      else if (ids.size === most) isCut = true
      else if (ids.add(effect.id) && !settled?.has(effect.id)) batch.push(effect)
    }
    if (batch.length > 0) stack.push(namedBy(await visit(await readBatch(walk, batch))))
    walk.onProgress?.(ids.size)
  }
  return { ids, isWhole: stack.length === 0 && !isCut }
}

async function* namedBy(causes: readonly LedgerEntry[]): AsyncGenerator<Named> {
  for (const cause of causes.filter(hasWritten))
    for await (const { names: written } of readEffects([cause])) {
      const { id, ...names } = written
      yield { id, names: { ...names, cause: cause.id } }
    }
}

/** Whether the handler may have written effects. Only its pages can tell for certain. */
export function hasWritten({ row }: LedgerEntry): boolean {
  return row?.wrote !== undefined || row?.paged !== undefined
}

async function readBatch({ system, recipients, withOwed }: Walk, batch: readonly Named[]): Promise<readonly Effect[]> {
  const keys = batch.flatMap(({ id, names }) =>
    handlersOfType(recipients, names.type).map(({ name, ledger }) => ({ id, name, ledger })),
  )
  const [ledgerEntries, rows] = await Promise.all([
    readInLedgers(keys),
    readRowsWithoutData(system, withOwed ? batch.map(({ id, names }) => rowKeyOf(id, names)) : []),
  ])
  // A key can be used again after its row has expired.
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

/** A consumer that was sent an event, and has no row of a handler, may have given it up as a whole. */
function keysOfNoHandler(recipients: Recipients, { id, names, row, ledgerEntries }: Effect): readonly Key[] {
  return (row?.sent?.to ?? [])
    .flatMap((hash) => recipients.of(hash, row?.summary.region))
    .flatMap(({ current, ledger, owns }) => {
      const hasRow = ledgerEntries.some((one) => one.ledger.tableName === ledger.tableName && owns(one.name))
      return current === undefined || hasRow || ignores(current, names.type)
        ? []
        : { id, name: `${current.name}/-`, ledger }
    })
}

/** The rows that exist, by the id of their event. */
async function readInLedgers(keys: readonly Key[]): Promise<ReadonlyMap<string, readonly LedgerEntry[]>> {
  const tables = new Map<string, LedgerTable>(keys.map(({ ledger }) => [ledger.tableName, ledger]))
  const read = (ledger: LedgerTable): Promise<readonly LedgerEntry[]> =>
    readLedgerEntries(
      ledger,
      keys.filter((key) => key.ledger.tableName === ledger.tableName),
    )
  return Map.groupBy((await Promise.all([...tables.values()].map(read))).flat(), ({ id }) => id)
}

/** The ids of an event and of all its effects. */
export async function readTree(
  system: CheckedSystem,
  id: string,
  { unchecked, ...progress }: ProgressOptions & { readonly unchecked: Unchecked },
): Promise<ReadonlySet<string>> {
  const [recipients, { ledgerEntries }] = await Promise.all([readRecipients(system), readEverywhere(system, id)])
  for (const consumer of deniedAmong(recipients)) unchecked.add(deniedText(consumer))
  const walk = { ...progress, system, recipients, withOwed: false }
  const { ids } = await walkAllEffects(walk, ledgerEntries, (effects) =>
    effects.flatMap((effect) => effect.ledgerEntries),
  )
  if (ledgerEntries.length === 0)
    unchecked.add(`the effects of ${shellWord(id)}: no ledger knows this id. It is wrong, not started, or has expired`)
  for (const { name, current } of ids.size === 0 ? [] : recipients.all)
    if (current === undefined) unchecked.add(`what ${name} has written for effects: it has never stored its handlers`)
  return new Set([id, ...ids])
}
