import { queueNameInArn } from '../../base/queue-urls.ts'
import { type Item, ledgerRowKey, partKey, tombstoneKey } from '../format/items.ts'
import { type LedgerKey, type LedgerRow, NEVER_EXPIRES, storedLetterMark, WITHDRAWN } from '../format/ledger-row.ts'
import { type Letter, packLetter, parseReference } from '../format/letter.ts'
import { letterSortKey, OPEN_KEYS, openKeys } from '../format/open-index.ts'
import { firstQueueOf } from '../format/state.ts'
import { type ItemChange, KEEP_SECONDS, toSeconds } from './dynamo-transactions.ts'

/*
 * Builds the writes that save an event's SQS message (a "letter") in the ledger, or delete it. They always go into one
 * transaction with an update of the event's ledger row.
 */

/**
 * A ledger row as it was last read, for use in a conditional write. `parts` is the number of items that the event's
 * saved SQS message is split into. It is needed if the row is missing, or does not record that number.
 */
export type RowSnapshot = LedgerKey & { readonly row?: LedgerRow | undefined; readonly parts?: number | undefined }

export const unsetAttributes = (...names: readonly string[]): Item =>
  Object.fromEntries(names.map((name) => [name, undefined]))

/** The attributes that take a row out of its hold. */
export const OUTSIDE_HOLD: Item = unsetAttributes('hold', 'position', 'again')

/** Returns the ledger retention period of the consumer that wrote this row, in seconds. */
function retentionSecondsOf(row: LedgerRow | undefined): number {
  if (row?.keep !== undefined) return row.keep
  return row === undefined || row.expires === NEVER_EXPIRES
    ? KEEP_SECONDS
    : Math.max(KEEP_SECONDS, row.expires - toSeconds(row.changed))
}

/**
 * Builds an update of a ledger row that is conditional on the row being unchanged. Besides the fencing token and
 * status, the condition checks the attribute `letter`. Saving the event's SQS message sets that attribute without
 * changing the token.
 */
export function changeRow({ row, ...key }: RowSnapshot, set: Item): ItemChange {
  // If the caller found no row, a withdrawn one may still exist. Accept both.
  const { token = WITHDRAWN, status = 'failed' } = row ?? {}
  const mayLack = row === undefined ? ['token', 'status'] : []
  return { key: ledgerRowKey(key), set, expect: { token, status, letter: storedLetterMark(row) }, mayLack }
}

function emptyParts(found: RowSnapshot, now: number): readonly ItemChange[] {
  const set = {
    ...unsetAttributes('data', 'letter', 'event', 'queue', 'since', 'due', ...OPEN_KEYS),
    expires: toSeconds(now),
  }
  const length = Math.max(found.parts ?? 0, found.row?.letter ?? 0)
  return Array.from({ length }, (_, n) => ({ key: partKey(found, n), set }))
}

type StoreOptions = {
  /** The ledger row's sort key in `open`, the GSI of unfinished events. Ignored if the row already has one. */
  readonly place: string
  /**
   * Additional attributes to set on the row. If the row does not exist yet, this must contain all of its attributes.
   */
  readonly set?: Item
  readonly now: number
  /** What to store, if the caller has packed the message, or stores only a reference to it. */
  readonly parts?: readonly Uint8Array[] | undefined
}

/**
 * Builds the writes that store an SQS message in the ledger and keep its row from expiring. The transaction fails if
 * `forget` has erased the event.
 */
export function toMessageStored(
  found: RowSnapshot,
  letter: Letter,
  { place: newPlace, set = {}, now, parts = packLetter(letter) }: StoreOptions,
): readonly ItemChange[] {
  const { row } = found
  const place = row?.openKey ?? newPlace
  const listed = {
    letter: parts.length,
    event: set['event'] ?? row?.event,
    since: set['since'] ?? row?.since ?? now,
    queue: queueNameInArn(letter.queueArn),
  }
  const firstQueue = firstQueueOf(row) === listed.queue ? undefined : firstQueueOf(row)
  const first = { ...listed, due: undefined, ...openKeys('dead', letterSortKey(place)) }

  return [
    changeRow(found, {
      keep: retentionSecondsOf(row),
      ...set,
      ...listed,
      firstQueue,
      ...(parseReference(parts[0]) && { letter: storedLetterMark({ sharesBody: true }) }),
      ...openKeys('dead', place),
      expires: NEVER_EXPIRES,
    }),
    ...parts.map((data, n) => ({
      key: partKey(found, n),
      set: { data, expires: NEVER_EXPIRES, ...(n === 0 && first) },
    })),
    ...emptyParts(found, now).slice(parts.length),
    { key: tombstoneKey(found.id), set: { expires: toSeconds(now) }, expect: { forgotten: undefined } },
  ]
}

/**
 * Builds the writes that delete the SQS message that the ledger has saved for a finished event. They also take the
 * event out of its group's waiting list, and give its ledger row a normal TTL again.
 */
export function toMessageDeleted(
  found: RowSnapshot,
  now: number,
  set: Item = {},
): readonly [ItemChange, ...ItemChange[]] {
  const gone = { ...unsetAttributes('letter', 'queue', 'firstQueue', ...OPEN_KEYS), ...OUTSIDE_HOLD }
  const { keepUntil = 0 } = found.row ?? {}
  const keep = retentionSecondsOf(found.row)
  const kept =
    keepUntil > toSeconds(now) + keep
      ? { keep, expires: keepUntil }
      : { keep: undefined, expires: toSeconds(now) + keep }
  return [changeRow(found, { ...gone, ...kept, ...set }), ...emptyParts(found, now)]
}
