import type { LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isBetweenPages, isDone, nextTry, stateOf, turnOf } from '../../ledger/format/state.ts'
import { isConsumerWide } from '../consumer-wide.ts'

/*
 * What do an event's ledger records say about its handlers? A handler is *open* while it needs an SQS message to go on
 * with the event. So it is not open once it is done, or while the event rests in the ledger as a dead letter or behind
 * one. A redrive makes it open again.
 */

/** What a ledger stores for one event and handler. Times are in epoch milliseconds. */
export type HandlerRecord = {
  readonly name: string
  readonly row: LedgerRow | undefined
  /** True if the ledger has a stored message for this handler. */
  readonly hasLetter?: boolean
  /** When an operator last redrove the event. */
  readonly sentAgainAt?: number | undefined
  /**
   * True if the event is stored in the ledger, waiting behind earlier events of a group that a dead letter has blocked.
   * No SQS message is then expected for it, even if its ledger row still shows a pending retry.
   */
  readonly isHeld?: boolean
  /**
   * If the event had to wait behind a dead letter: when it became the first in line of its group. Undefined if it is
   * not first.
   */
  readonly headSince?: number | undefined
}

/** Returns the open handlers. `owed` lists those that should run the event, which are open if they have no record. */
export function openHandlers(
  owed: readonly string[],
  handlerRecords: readonly HandlerRecord[],
): readonly HandlerRecord[] {
  const open = handlerRecords.filter((record) => expectedAt(record) !== undefined)

  // A ledger row named `<consumer>/-` is a dead letter that reached no handler. Redriving or discarding it applies to
  // all of the consumer's handlers, so it stands in for each one that has no stored message of its own.
  const standIn = handlerRecords.find(({ name, row }) => isConsumerWide(name) && stateOf(row) !== 'moved')
  if (standIn !== undefined) return open.filter((record) => record === standIn || record.hasLetter)

  return [...open, ...withoutRecord(owed, handlerRecords).map((name) => ({ name, row: undefined }))]
}

/** Returns those of the handlers that have no record. */
export function withoutRecord(names: readonly string[], handlerRecords: readonly HandlerRecord[]): readonly string[] {
  return names.filter((name) => !handlerRecords.some((record) => record.name === name))
}

export const namesOf = (handlerRecords: readonly HandlerRecord[]): string[] => handlerRecords.map(({ name }) => name)

/**
 * The time allowed for Lambda to poll a message that has become due after a rate-limit wait, or between two pages of
 * work. It is allowed even if `verify` runs with `afterSeconds: 0`.
 */
const POLLING_MS = 60_000

/**
 * When the event's next SQS message should reach the handler. 0 if the handler has no row and there was no redrive,
 * so that the message is overdue. Undefined if the handler is not open.
 */
export function expectedAt({
  row,
  hasLetter,
  sentAgainAt = 0,
  isHeld,
  headSince = 0,
}: HandlerRecord): number | undefined {
  if (isDone(row) || isHeld) return undefined
  if (row === undefined) return hasLetter && sentAgainAt === 0 ? undefined : sentAgainAt

  switch (stateOf(row)) {
    case 'dead':
      return undefined
    // The event has used up its attempts, and is about to become a dead letter. Until its message is saved in the
    // ledger, it exists only in SQS, so one more delivery is expected.
    case 'exhausted':
      return hasLetter ? undefined : row.changed
    case 'parked':
      return Math.max(headSince, row.changed, sentAgainAt)
    default: {
      // The next attempt needs both an expired lease and its reserved time under the rate limit, so use the later of
      // the two. After a crash, the lease can expire long before the reserved time.
      const turn = turnOf(row)
      const due = Math.max(nextTry(row) ?? 0, turn?.at ?? 0)
      const pollingMs = turn || isBetweenPages(row) ? POLLING_MS : 0
      return Math.max(due + pollingMs, headSince, sentAgainAt)
    }
  }
}

/** The time of the most recent update to any of these rows, in epoch milliseconds. 0 if there are no rows. */
export function lastChange(handlerRecords: readonly HandlerRecord[]): number {
  return Math.max(0, ...handlerRecords.map(({ row }) => row?.changed ?? 0))
}

export type Identity = {
  readonly id: string
  readonly ownId?: string
  readonly source?: string
  readonly life?: number
}

/**
 * Whether a ledger row belongs to this event. The id alone is not enough. Another source may use the same id. And a
 * hashed id is derived from the event's key, so it repeats when a key is reused.
 */
export function isSameEvent({ source, life }: Identity, row: Partial<Pick<LedgerRow, 'event' | 'round'>>): boolean {
  const isSameSource = source === undefined || (row.event?.source ?? source) === source
  return isSameSource && (life === undefined || (row.round ?? life) >= life)
}
