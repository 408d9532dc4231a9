import type { OnExisting } from '../commit.ts'
import type { RowAction } from '../row-action.ts'

/**
 * What is stored at the key of one of this call's rows:
 *
 * - `absent`: nothing.
 * - `own`: a row that this call has written. So its transaction was applied.
 * - `equal`: a row of another call, with the same key and content.
 * - `canceled`: nothing but the cancel of an event that was not written yet.
 * - `other`: anything else.
 *
 * For a pointer and for an event to cancel, `absent` means that nothing is in the way: the row is as the call expects.
 */
export type RowAtKey = 'absent' | 'own' | 'equal' | 'canceled' | 'other'

/** What is known about a canceled transaction. */
export type Cancellation = {
  /** Codes of the caller's writes and of the guards, in order. `None`: nothing is wrong with this action. */
  readonly writes: readonly string[]
  readonly guards: readonly string[]
  /** The actions on the outbox table: the code of each, and what is stored at its key if that is known. */
  readonly rows: readonly (Pick<RowAction, 'holds' | 'event' | 'path'> & {
    readonly code: string
    readonly found?: RowAtKey
  })[]
  readonly onExisting: OnExisting
  /** Whether an earlier request with these actions may have been applied. */
  readonly maybeApplied?: boolean
}

export type Decision =
  | { readonly kind: 'committed' }
  | { readonly kind: 'duplicate' }
  /** `reason`: what to change. */
  | { readonly kind: 'conflict'; readonly reason: string }
  | { readonly kind: 'guard-failed' | 'condition-failed'; readonly index: number }
  /** DynamoDB calls an action wrong. It is one of the caller's if the index is below the number of writes. */
  | { readonly kind: 'invalid'; readonly index: number; readonly code: string }
  /**
   * Send other actions with a new token: without events that are stored already, without cancels that are too late, and
   * with new numbers.
   */
  | { readonly kind: 'change' }
  /** Send the same actions again. */
  | { readonly kind: 'again'; readonly code: string }
  /** Read the rows first, then decide. */
  | { readonly kind: 'look' }

const FAILED = 'ConditionalCheckFailed'
const INVALID: ReadonlySet<string> = new Set(['ValidationError', 'ItemCollectionSizeLimitExceeded'])

/**
 * Decides what a canceled transaction means. The first line that fits wins:
 *
 *     a row has this call's own id ───────── committed: an earlier try was applied
 *     a guard failed ─────────────────────── guard-failed: the handler has lost its claim
 *     all keys are stored, same content ──── duplicate. The caller's own condition may have failed too, because the first
 *                                            run has changed the data. So this comes first
 *     a key is stored, other content ─────── conflict
 *     DynamoDB calls an action wrong ─────── invalid
 *     another transaction is running ─────── again: it may write the same events
 *     some keys are stored, same content ─── conflict. With `onExisting: 'commit'`, these events are left out
 *     the caller's own condition failed ──── condition-failed
 *     a number is taken ──────────────────── change: the next number. If the caller gave the number, conflict
 *     a key to cancel is sent or unknown ─── change: without this cancel, or with one that expects no event
 *     a key was canceled before ──────────── change: the event replaces the row of the cancel
 *     a timer was moved or has fired ─────── change: the timer is read again
 *
 * DynamoDB may not report every reason. So if unreported rows could change the decision, they are read first.
 */
export function decideCancellation({ writes, guards, rows, onExisting, maybeApplied }: Cancellation): Decision {
  if (rows.some(({ found }) => found === 'own')) return { kind: 'committed' }
  const look = rows.some(({ found }) => found === undefined) ? ({ kind: 'look' } as const) : undefined
  const guard = guards.indexOf(FAILED)
  if (guard >= 0) return look ?? { kind: 'guard-failed', index: guard }
  // A call that repeats an event with a hashed id uses its sequences as keys.
  const bySequence = rows.some(({ holds, found }) => holds === 'own' && found === 'equal')
  const keys = rows.filter(({ holds }) => holds === 'key' || (bySequence && holds === 'own'))
  const equal = keys.filter(({ found }) => found === 'equal')
  const mayCancel = equal.length > 0 && onExisting === 'cancel'
  if (mayCancel && equal.length === keys.length) {
    // The result also says which cancels were too late, so their rows must be known.
    const isSeen = rows.every(({ holds, found }) => holds !== 'cancel' || found !== undefined)
    return isSeen ? { kind: 'duplicate' } : { kind: 'look' }
  }
  const other = keys.find(({ found }) => found === 'other')
  if (other !== undefined)
    return conflict(`The key of ${other.path} is stored with another type, group or data. Use another key`)
  const codes = [...writes, ...guards, ...rows.map(({ code }) => code)]
  const invalid = codes.findIndex((code) => INVALID.has(code))
  if (invalid >= 0) return { kind: 'invalid', index: invalid, code: codes[invalid] ?? '' }
  const busy = codes.find((code) => code !== 'None' && code !== FAILED)
  if (busy !== undefined) return { kind: 'again', code: busy }
  if (rows.some(({ code, found }) => code === FAILED && found === undefined)) return { kind: 'look' }
  if (mayCancel)
    return (
      look ?? conflict("Some of the events are stored already. To write only the others, set `onExisting: 'commit'`")
    )
  const write = writes.indexOf(FAILED)
  if (write >= 0) return look ?? { kind: 'condition-failed', index: write }
  // A stored event also has its number already. That is no conflict.
  const isStored = ({ event }: Cancellation['rows'][number]) => equal.some((key) => key.event === event)
  const taken = rows.find((row) => row.holds === 'own' && row.found === 'other' && !isStored(row))
  if (taken !== undefined) return look ?? conflict(`The sequence of ${taken.path} is taken. Use the next one`)
  // Another call may have moved the pointer after this call had written it.
  if (look && maybeApplied && rows.some(({ holds }) => holds === 'pointer')) return look
  const isTaken = equal.length > 0 || rows.some(({ found }) => found === 'other' || found === 'canceled')
  return isTaken ? { kind: 'change' } : { kind: 'again', code: 'TransactionCanceledException' }
}

const conflict = (reason: string): Decision => ({ kind: 'conflict', reason })
