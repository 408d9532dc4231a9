import { type StoredLoss, TTL_ROUNDING_MS } from '../store/dynamo-verifier-items.ts'
import type { WithUnchecked } from '../unchecked.ts'
import type { EventNote } from './event-notes.ts'

/*
 * What does `show` say about an event of which it found only the verifier's record? Someone who reads that its outbox row
 * is gone writes the event again, so that must be known.
 *
 *   1. A scan of the table found no row.   It is gone.
 *   2. The row's TTL has passed.           It has expired, but DynamoDB may not have deleted it yet.
 *   3. Otherwise.                          It was not read, and a repair can probably send it.
 */

const LOST = 'The verifier has found that this event was lost'
const OWN_DATA = 'look for it in your own data, by its type and the time at which it was sent'
const GONE = `${LOST}, and its outbox row has expired since. Its key, group and data are gone: ${OWN_DATA}.`
const EXPIRED = `${LOST}, and its outbox row has expired since. DynamoDB deletes it within a few days. If \`verify --repair\` can no longer send it, ${OWN_DATA}.`
const NOT_READ = `${LOST}. Do not write it again: \`verify --repair\` sends it from its outbox row.`
const NEEDS_SCAN = 'whether its outbox row still exists: `show` finds it with --scan'

export function describeLoss(
  records: readonly StoredLoss[],
  needsScan: boolean,
  now: number,
): WithUnchecked & { readonly notes: readonly EventNote[] } {
  if (!needsScan) return { notes: [{ text: GONE }] }

  const hasExpired = records.every(({ expires }) => expires !== undefined && expires + TTL_ROUNDING_MS <= now)
  return { notes: [{ text: hasExpired ? EXPIRED : NOT_READ }], unchecked: [NEEDS_SCAN] }
}
