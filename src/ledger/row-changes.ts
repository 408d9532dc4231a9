import type { Item } from './items.ts'
import { type FailedAttempt, isExpired, type LedgerRow } from './ledger-row.ts'

/*
 * What happens to the details of a row when its state changes. Engines differ in how one PartiQL statement removes
 * several attributes. So only `openShard` is removed, and a detail that no longer holds becomes null.
 */

export const UNLISTED: Item = { openShard: undefined }

/** What changes when an event starts in a row that is there already. */
export function reopened(row: LedgerRow, now: number, life = 0): Item {
  const ended = { closed: null, since: null, waits: null, ...UNLISTED }
  if (isExpired(row, now) || row.round < life) return { ...ended, errors: null, wrote: null, finished: null }
  if (row.status !== 'done') return {}
  return { ...ended, ...(row.closed === undefined && { finished: true }) }
}

/** The state of an event that is parked, and has not been tried in its turn. */
export const PARKED: Item = { status: 'failed', due: 0, lease: 0, attempts: 0 }

/** Each write of a row costs one unit for each KB. */
const MAX_ERRORS_BYTES = 4096

/** Adds an attempt, and drops the oldest ones that do not fit. */
export function withAttempt(errors: readonly FailedAttempt[], attempt: FailedAttempt): readonly FailedAttempt[] {
  const kept = [...errors, attempt]
  while (kept.length > 1 && Buffer.byteLength(JSON.stringify(kept)) > MAX_ERRORS_BYTES) kept.shift()
  return kept
}
