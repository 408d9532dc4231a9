import { shellQuote } from '../../base/words.ts'
import { isDone } from '../../ledger/format/state.ts'
import { isOrderedKey, rowNames } from '../../table/row.ts'
import type { FoundRow, IndexedRow } from '../store/dynamo-outbox-rows.ts'
import { eventIn } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import { readProgress } from '../wiring/handler-progress.ts'
import { eventIdOf, type FoundEvent } from './find-event.ts'
import { isIdPrefix, spellingsOf } from './pasted-id.ts'
import type { EventCandidate } from './search.ts'

/*
 * A key such as `731904`, typed without its source, looks like the beginning of an id. Among a million events, the
 * chance that some id begins with it is 6 %. A command that changes data must not take that event for the named one.
 */

const SAFE_LENGTH = 8

/** Returns the id prefix in `text`, if it is short enough to match an event by chance. */
export function shortPrefixIn(text: string): string | undefined {
  const prefix = spellingsOf(text).find(isIdPrefix)
  return prefix !== undefined && prefix.length < SAFE_LENGTH ? prefix : undefined
}

export const isShortNumber = (text: string): boolean => /^\d+$/.test(shortPrefixIn(text) ?? '')

/** Notices the events whose key is a short prefix, among all that a search comes across. */
export type KeyClashTracker = {
  readonly add: (candidate: EventCandidate) => void
  readonly addIndexed: (row: IndexedRow) => void
  readonly addRow: (row: FoundRow) => void
  /** Whether `text` is the key of an event other than `id`. */
  readonly isKeyOfOther: (text: string, id: string) => boolean
}

export function trackKeyClashes(texts: readonly string[]): KeyClashTracker {
  const keys = texts.filter((text) => shortPrefixIn(text) !== undefined).flatMap(spellingsOf)
  const owners = new Map<string | undefined, string[]>(keys.map((key) => [key, []]))
  const add = ({ id, event }: EventCandidate): void => void owners.get(event?.key)?.push(id)

  return {
    add,
    addIndexed: (row) => add({ id: row.id ?? '', event: rowNames(row) }),
    addRow: (row) => {
      if (owners.size === 0) return
      // An event in a group has its key only in the body.
      const key = isOrderedKey(row.summary) ? eventIn(row.body)?.key : row.summary.key
      owners.get(key)?.push(eventIdOf(row))
    },
    isKeyOfOther: (text, id) => spellingsOf(text).some((key) => owners.get(key)?.some((owner) => owner !== id)),
  }
}

/** Whether the tables show nothing left to do for an event: it is not unsent, queued, retrying or dead. */
export async function isFinished(system: CheckedSystem, event: FoundEvent): Promise<boolean> {
  const { state = 'relayed' } = event.row?.summary ?? {}
  if (state !== 'relayed') return state === 'canceled'
  if (event.ledgerEntries.some(({ row }) => !isDone(row))) return false
  return (await readProgress(system))(event).owedBy.length === 0
}

export function ambiguousText(text: string): string {
  return `${shellQuote(text.trim())} is ambiguous: an event's id starts with it, but it may be the key of another event. Nothing was changed for it. Use at least ${SAFE_LENGTH} characters of the id, or put the source before a key. \`show <source> <key>\` prints the id.`
}
