import { formatSequence, sha256 } from '../../event/event.ts'
import { type RowKey, rowNames } from '../../table/row.ts'
import { readGroupItems } from '../store/dynamo-outbox-rows.ts'
import { ifAllowed } from '../unchecked.ts'
import type { Recipient } from '../wiring/recipients.ts'
import type { VerifyContext } from './context.ts'
import { relayedEventOf } from './deliveries.ts'
import { batchReadRecords, type LastHandledEvent, lastHandled } from './look-up.ts'

/** The search for the last event that one consumer has handled in one group. It is plain JSON, for the checkpoint. */
export type GroupSearch = {
  /** A hash of the group's partition key, which can be long and contain personal data. */
  readonly partition: string
  /** The highest sequence number that is left to search. */
  next: number
  /** When the group's newest rows were read, in epoch milliseconds. */
  newestReadAt: number
  last?: LastHandledEvent | undefined
}

/** Rows are read with their payloads of up to 400 KB, and must fit into the verifier's memory. */
const ROWS_IN_READ = 100
/** A consumer can catch up after the search has passed. To notice that, a few of the newest rows are read again. */
const REREAD = { rows: 10, afterMs: 5 * 60_000 }

export function beginSearch(pk: string, now: number): GroupSearch {
  return { partition: sha256(pk), next: Number.MAX_SAFE_INTEGER, newestReadAt: now }
}

export function isSearchOf(search: GroupSearch | undefined, pk: string): search is GroupSearch {
  return search !== undefined && search.partition === sha256(pk)
}

/**
 * Searches the rows that follow `after` in its group, newest first, until one is handled. It makes at least one read
 * before it stops at the deadline. `search` only moves past rows that were looked up, so it can be saved at any moment.
 */
export async function continueSearch(
  { system, until }: VerifyContext,
  recipient: Recipient,
  search: GroupSearch,
  after: RowKey,
): Promise<'complete' | 'out-of-time' | 'unreadable'> {
  const { clock } = system
  const names = rowNames(after)
  if (names === undefined || !('group' in names)) return 'complete'

  /** Looks up the newest rows up to `to`. Returns where to continue, or undefined if they cannot be looked up. */
  const lookUp = async (to: number, limit: number): Promise<number | undefined> => {
    const range = { from: formatSequence(names.sequence + 1), to: formatSequence(to), limit, descending: true }
    const images = await ifAllowed(readGroupItems(system, names, range), '', new Set())
    if (images === undefined) return undefined

    const events = images.flatMap((image) => relayedEventOf(image) ?? [])
    const records = await batchReadRecords(recipient, events)
    if (records.size < events.length) return undefined

    search.last = lastHandled(recipient, records, search.last)
    return images.length < limit ? names.sequence : Number(images.at(-1)?.['sk']?.S) - 1
  }

  for (let reads = 0; search.last === undefined && search.next > names.sequence; reads += 1) {
    if (reads > 0 && clock.now() >= until) return 'out-of-time'
    const next = await lookUp(search.next, ROWS_IN_READ)
    if (next === undefined) return 'unreadable'
    search.next = next
  }

  if (clock.now() - search.newestReadAt >= REREAD.afterMs && names.sequence < Number.MAX_SAFE_INTEGER) {
    await lookUp(Number.MAX_SAFE_INTEGER, REREAD.rows)
    search.newestReadAt = clock.now()
  }
  return 'complete'
}
