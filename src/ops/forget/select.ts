import { omitUndefined } from '../../base/options.ts'
import type { WrittenEvent } from '../../ledger/ledger-row.ts'
import type { RowNames } from '../../table/row.ts'
import { readCauses, walkEffects } from '../find/chain.ts'
import {
  type EventRef,
  eventOfRow,
  type FoundEvent,
  findEvent,
  type GroupRef,
  hasNames,
  readKnown,
} from '../find/find-event.ts'
import { type Known, type Search, searchLedgers, searchQueues } from '../find/search.ts'
import { groupRows, readRow } from '../store/dynamo-outbox-rows.ts'
import { countMessages, deadLetterQueues } from '../store/sqs-queues.ts'
import type { CheckedSystem } from '../system.ts'
import { findReplaced } from './dynamo-replaced.ts'

/* Which events a call of `forget` names, and which are related to them. */

/** `sequence: undefined` is a mistake, and must not select a whole group. */
export function isGroup(ref: EventRef | GroupRef): ref is GroupRef {
  return 'group' in Object(ref) && !('sequence' in ref)
}

/** `isWhole`: false if the ledgers may have more events of the group. `unchecked` then says so. */
type NamedEvents = {
  readonly events: readonly FoundEvent[]
  readonly isWhole: boolean
  /** The names that earlier events may have had too. */
  readonly reused?: RowNames
}

export async function findNamed(system: CheckedSystem, ref: EventRef | GroupRef, search: Search): Promise<NamedEvents> {
  if (isGroup(ref)) return findGroup(system, ref, search)
  const event = await findEvent(system, ref, search)
  if (event === undefined) return { events: [], isWhole: true }
  const reused = reusableNames(ref, event)
  const earlier = reused && (await findOlder(system, reused, [event], search))
  const replaced = await findReplaced(system, event, search)
  const events = new Map([...replaced, ...(earlier?.events ?? []), event].map((one) => [one.id, one]))
  return { events: [...events.values()], isWhole: true, ...omitUndefined({ reused }) }
}

/** A key, or a place in a group, is free again when its row has expired. The earlier event may still be a dead letter. */
function reusableNames(ref: EventRef, { names }: FoundEvent): RowNames | undefined {
  if ('id' in ref) return undefined
  if (!('key' in ref)) return ref
  const { source, key } = ref
  const { group, sequence } = names ?? {}
  // The key can also be the short form, "group sequence".
  return group === undefined || sequence === undefined || names?.key === key
    ? { source, key }
    : { source, group, sequence }
}

/** Many events are held in memory, and their bodies are not needed. */
function withoutBody(event: FoundEvent): FoundEvent {
  return { ...event, row: event.row && { ...event.row, body: undefined } }
}

/** The outbox has the recent events of a group. */
async function findGroup(system: CheckedSystem, group: GroupRef, search: Search): Promise<NamedEvents> {
  const events = new Map<string, FoundEvent>()
  for await (const key of groupRows(system, group)) {
    if (search.signal?.aborted) break
    const row = await readRow(system, key)
    const event = row && (await eventOfRow(system, row))
    if (event !== undefined) events.set(event.id, withoutBody(event))
    search.onProgress?.(events.size)
  }
  const older = await findOlder(system, group, [...events.values()], search)
  if (!older.isWhole)
    search.unchecked.add(
      'error texts and effects of finished events whose rows have expired: --scan finds them in the ledgers',
    )
  return { ...older, events: [...events.values(), ...older.events] }
}

/** Finds further events with these names in the ledgers and the dead-letter queues. */
async function findOlder(
  system: CheckedSystem,
  names: Parameters<typeof hasNames>[1],
  known: readonly FoundEvent[],
  search: Search,
): Promise<NamedEvents> {
  const ids = new Set(known.flatMap(({ id, ledgerEntries }) => [id, ...ledgerEntries.map((one) => one.id)]))
  const events = new Map<string, FoundEvent>()
  const fits = (one: Known): boolean => hasNames(one, names) && !ids.has(one.id) && !events.has(one.id)
  const { found, whole } = await searchLedgers(system, fits, search)
  for (const { id } of found) events.set(id, await readKnown(system, id))
  // A search of the queues takes seconds. If their counts are out of date, `eraseCopies` still reports such a copy.
  const mayHaveCopies = (names.key ?? names.sequence) === undefined || (await hasDeadLetters(system))
  for (const copy of mayHaveCopies ? await searchQueues(system, fits, search) : [])
    events.set(copy.letter.id, { ...(await readKnown(system, copy.letter.id)), copies: [copy] })
  return { events: [...events.values()], isWhole: whole }
}

async function hasDeadLetters(system: CheckedSystem): Promise<boolean> {
  return (await Promise.all(deadLetterQueues(system).map(countMessages))).some((messages) => messages !== 0)
}

const MAX_CAUSES = 100

type Related = Record<'causes' | 'effects', readonly FoundEvent[]> & {
  /** The ids of the causes that have led to a fan-out. */
  readonly shared: ReadonlySet<string>
}

/** Causes are never forgotten with their effects, because they may be about other people too. */
export async function findRelated(
  system: CheckedSystem,
  named: readonly FoundEvent[],
  { signal, onProgress }: Search,
): Promise<Related> {
  const own = new Set(named.map(({ id }) => id))
  const seen = new Set<string>()
  const effects: FoundEvent[] = []
  for (const event of named) {
    for await (const { id, names } of walkEffects(system, event, seen)) {
      if (signal?.aborted) break
      if (!own.has(id)) effects.push(withoutBody(await readKnown(system, id, names)))
      onProgress?.(seen.size)
    }
  }
  const causes = new Map<string, FoundEvent>()
  const shared = new Set<string>()
  for (const event of named.filter(({ names }) => !seen.has(names?.cause ?? ''))) {
    let effect = event
    for (const cause of await readCauses(system, event, MAX_CAUSES)) {
      if (!seen.has(cause.id)) causes.set(cause.id, withoutBody(cause))
      if (shared.has(effect.id) || fansOut(cause, effect, seen)) shared.add(cause.id)
      effect = cause
    }
  }
  return { causes: [...causes.values()], effects, shared }
}

/** Whether the handlers of a cause have written pages, or more events like this effect than the `own` ones. */
function fansOut({ ledgerEntries }: FoundEvent, effect: FoundEvent, own: ReadonlySet<string>): boolean {
  const isSibling = ({ id, type }: WrittenEvent): boolean =>
    type === effect.names?.type && id !== effect.id && !own.has(id)
  return ledgerEntries.some(({ row }) => row?.paged !== undefined || row?.wrote?.some(isSibling))
}
