import { omitUndefined } from '../../base/members.ts'
import { RERUN_ATTRIBUTE } from '../../event/codec.ts'
import { cursorOf, isActive, isClaimed, isDone, stateOf } from '../../ledger/format/state.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { type LedgerEntry, readLedgerEntry } from '../../ledger/store/ledger-entries.ts'
import { headwayOf } from '../planned-waits.ts'
import type { DlqCopy } from './classify-copy.ts'
import { readDeadLetter } from './read-copy.ts'
import type { DeadLetter } from './stored-letters.ts'

/*
 * A handler that works in pages saves a cursor after each page. If it then fails, a redrive must not repeat the
 * committed pages. So the dead letter is redriven only if the handler can resume from that cursor.
 */

const NO_OWN_ID =
  'it has written pages, and its message has no id of its own, so a redrive would start at the first page again. Read its cursor with `show` and --data, send a new message that starts there, and discard this one'
const STILL_PAGING =
  'it is writing pages under its former name. Deploy the new name, wait until the former one has been idle for a minute, then run this again'
/**
 * A paginated handler updates its ledger row after each page. After this long without an update, it is assumed to have
 * stopped.
 */
const BETWEEN_PAGES_MS = 60_000

export const hasCursor = ({ row }: LedgerEntry): boolean => !isDone(row) && cursorOf(row) !== undefined

/**
 * Returns the reason why a redrive could not safely resume from the handler's cursor, or undefined if it can. `as` is
 * the handler's new name, if any.
 */
export function whyCannotResumePages(
  found: LedgerEntry,
  copy: DlqCopy | undefined,
  as: string | undefined,
): string | undefined {
  const { row, ledger } = found
  if (row === undefined || !hasCursor(found)) return undefined
  if (hasIdOfSqs(found, copy)) return NO_OWN_ID

  const busyUntil = isClaimed(row) ? row.lease : row.changed + BETWEEN_PAGES_MS
  const isBusy = isActive(row) && stateOf(row) !== 'parked' && ledger.clock.now() < busyUntil
  return as !== undefined && isBusy ? STILL_PAGING : undefined
}

/**
 * Whether the ledger identifies this event by its SQS message id. A redriven message gets a new id, so it would not
 * find its ledger row and cursor.
 */
export function hasIdOfSqs({ id, letter }: LedgerEntry, copy: DlqCopy | undefined): boolean {
  const messageId = copy === undefined ? letter()?.messageId : undefined
  if (copy === undefined) return messageId !== undefined && id.includes(messageId)

  // A DLQ message does not record the original SQS message id, so there is nothing to compare. Instead, look for the
  // ledger's event id in the body and attributes. If it is in neither, assume that it was the SQS message id.
  const { Body, MessageAttributes: { [RERUN_ATTRIBUTE]: _, ...attributes } = {} } = copy.message
  const [uuid] = /[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/.exec(id) ?? []
  const isStated = uuid === undefined || JSON.stringify([Body, attributes]).includes(uuid)
  return !isStated && readDeadLetter(copy.message).event === undefined
}

/** `pages` is how many pages a paginated handler has committed. If the event cannot be redriven, `note` says why. */
export type CommittedPages = { readonly pages?: number; readonly note?: string }

type LetterWithCopy = { readonly letter: DeadLetter; readonly copy?: DlqCopy }

/**
 * For dead letters of paginated handlers, reads how many pages were committed before the failure. Takes one batch read
 * per ledger, plus one read per dead letter with a cursor.
 */
export async function readCommittedPages(
  targets: readonly LetterWithCopy[],
  as: string | undefined,
): Promise<ReadonlyMap<LetterWithCopy, CommittedPages>> {
  const ahead = new Map<LetterWithCopy, CommittedPages>()
  const note = (target: LetterWithCopy, found: LedgerEntry | undefined): void => {
    if (found === undefined || !hasCursor(found)) return
    ahead.set(
      target,
      omitUndefined({ pages: headwayOf(found.row).pages, note: whyCannotResumePages(found, target.copy, as) }),
    )
  }

  for (const target of targets) note(target, target.copy?.ledgerEntries.find(hasCursor))

  const stored = targets.filter(({ copy }) => copy === undefined)
  for (const some of Map.groupBy(stored, ({ letter }) => letter.ledger.tableName).values()) {
    const letters = some.map(({ letter }) => letter)
    const rows = letters[0] && (await readRows(letters[0].ledger, letters))
    for (const [n, target] of some.entries())
      if (cursorOf(rows?.[n]) !== undefined) note(target, await readLedgerEntry(target.letter.ledger, target.letter))
  }

  return ahead
}
