import { type ClaimRequest, decideClaim } from '../claim/decide-claim.ts'
import { toClosed, toParked } from '../claim/transitions.ts'
import type { Hold, Item } from '../format/items.ts'
import { isExpired, type LedgerRow } from '../format/ledger-row.ts'
import type { Letter } from '../format/letter.ts'
import { indexSortKey } from '../format/open-index.ts'
import { hasLetter, isClaimed, isDone, stateOf } from '../format/state.ts'
import type { ItemChange } from '../store/dynamo-transactions.ts'
import { type HeldSlot, isUnfinished } from '../store/hold-pages.ts'
import { findHolds, isEmpty, type PlaceInHold, positionOf, type RowAndHold } from './find-hold.ts'
import type { HoldReader } from './hold-reader.ts'
import { distinct, type LetterTable, toExtended, toListed } from './hold-writes.ts'

/*
 * Must an event wait in its group's hold, and at which position? For each handler, `decideParking` follows the first rule
 * that applies. "Held groups" in docs/internals/dead-letters.md gives the reasons.
 *
 *   1. The hold is empty, and the row has no position.                         free
 *   2. It is a duplicate of an event that is done, dead or in the hold.        duplicate
 *   3. It has no position, and its handler does not hold.                      free
 *   4. It has no position, and is not later than the hold's first event.       ahead
 *   5. Another process is running it.                                          deferred
 *   6. `forget` has erased it.                                                 forgotten
 *   7. It is in the hold, and arrives in a later round.                        stays at its position
 *   8. Otherwise.                                                              appended
 *
 * One transaction settles as many handlers and messages as follow rules 2, 4 and 8 without a gap. Any other outcome is
 * settled alone.
 */

/** A received message, with a request for each of its handlers that may have to wait. */
export type Received = {
  readonly letter: Letter
  readonly isReplay: boolean
  readonly requests: readonly ClaimRequest[]
}

/** `row` is the ledger row as it was just read. */
export type ParkResult =
  | { readonly status: 'free'; readonly row: LedgerRow | undefined }
  /** `settled` has the first request, and those after it that need no call of their own. `position` is the first one's. */
  | (PlaceInHold & { readonly status: 'held'; readonly settled: readonly Settled[] })
  /** Another process is running the event. Try again at `until`. */
  | { readonly status: 'deferred'; readonly until: number }

/** With `isAhead`, the event is not in the hold, and may run before it. */
export type Settled = {
  readonly letter: Letter
  readonly name: string
  readonly row: LedgerRow | undefined
  readonly isAhead: boolean
}

type Decision =
  | { readonly status: 'free' }
  | { readonly status: 'duplicate' | 'ahead' | 'forgotten' }
  | { readonly status: 'deferred'; readonly until: number }
  | { readonly status: 'stays'; readonly position: number; readonly set: Item }
  | { readonly status: 'appended'; readonly set: Item }

type Candidate = { readonly message: Received; readonly request: ClaimRequest; readonly found: RowAndHold }
type Decided = Candidate & { readonly decision: Decision }
type Plan = readonly [ParkResult, (readonly ItemChange[])?]

/** The limits of a DynamoDB transaction. Its 4 MB leave room for one more message and the rows. */
const MAX_ACTIONS = 100
const MAX_BYTES = 2_000_000
/** A handler takes up to four actions: its row, its stored message, its position and its pointer. */
const MAX_HANDLERS = 23
const MAX_REQUESTS = 30

/** Reads and decides. The caller writes the changes, and calls this again if a condition fails. */
export async function planParking(
  table: LetterTable,
  reader: HoldReader,
  messages: readonly Received[],
): Promise<Plan> {
  const candidates = await readCandidates(table, messages)
  const hold = candidates[0]?.found.hold
  const isAnyOutside = candidates.some(({ found }) => found.row?.position === undefined)
  const first = hold !== undefined && isAnyOutside ? await firstUnfinished(reader, hold) : undefined

  const now = table.clock.now()
  const [lead, ...others] = candidates.map((one) => ({ ...one, decision: decideParking(one, first, now) }))
  if (lead === undefined) throw new Error('There is nothing to park.')

  const { found, decision } = lead
  switch (decision.status) {
    case 'free':
      return [{ status: 'free', row: found.row }]
    case 'deferred':
      return [decision]
    case 'forgotten':
      return [held(found.hold, positionOf(found), [lead]), toClosed(found, { as: 'forgotten', now })]
    case 'stays':
      return planStaying(table, lead, decision)
    default:
      return planTogether(table, reader, lead, followersOf(lead, others, stateOf(first?.row) === 'dead'))
  }
}

function decideParking({ message, request, found }: Candidate, first: HeldSlot | undefined, now: number): Decision {
  const { row, hold } = found
  const isOutside = row?.position === undefined
  const position = positionOf(found)
  const claim = decideClaim(row, { ...request, holds: false }, now)
  const isNewRound = row === undefined || isExpired(row, now) || request.round > row.round
  // A redriven dead letter normally has its position. If its row has expired, only the hold says that it is the first.
  const isFirst = isOutside && first?.key.id === found.id && first.key.name === found.name

  // Rule 1.
  if (isEmpty(hold) && isOutside) return { status: 'free' }
  // Rule 2. The row of a finished event could expire while its duplicate waits, and the handler would run twice.
  const hasEnded = claim.status === 'done' || claim.status === 'dead'
  if (hasEnded || (position !== undefined && !isNewRound)) return { status: 'duplicate' }
  // Rule 3.
  if (isOutside && !request.holds) return { status: 'free' }
  // Rule 4.
  const mayRunAhead = isOutside && first !== undefined && !isFirst && !message.isReplay
  if (mayRunAhead && compare(found, first) <= 0) return { status: 'ahead' }
  // Rule 5.
  if (claim.status === 'deferred' && isClaimed(row)) return { status: 'deferred', until: claim.until }
  // Rule 6.
  if (found.forgotten) return { status: 'forgotten' }

  // Rules 7 and 8.
  const set = isNewRound ? toParked(row, request, now) : {}
  const kept = isFirst ? first.position : position
  return kept === undefined ? { status: 'appended', set } : { status: 'stays', position: kept, set }
}

/**
 * Negative if the event is earlier than `other`. Sequence numbers order only the events of one source and group.
 * Without them, only a stored dead letter counts as earlier.
 */
export function compare({ id, about, row }: RowAndHold, other: HeldSlot): number {
  if (id === other.key.id) return 0

  const [own, others] = [about?.event, other.row?.event]
  const isSameGroup = own?.source === others?.source && own?.group === others?.group
  if (isSameGroup && own?.sequence !== undefined && others?.sequence !== undefined)
    return own.sequence - others.sequence
  return hasLetter(row) && !isDone(row) ? -1 : 1
}

/** Reads the rows of as many whole messages as one transaction is likely to hold. */
async function readCandidates(table: LetterTable, messages: readonly Received[]): Promise<readonly Candidate[]> {
  const chosen: Omit<Candidate, 'found'>[] = []
  for (const message of messages) {
    const { requests } = message
    const isWhole = requests.length <= MAX_HANDLERS && chosen.length + requests.length <= MAX_REQUESTS
    if (isWhole || chosen.length === 0)
      chosen.push(...requests.slice(0, MAX_HANDLERS).map((request) => ({ message, request })))
    if (!isWhole) break
  }

  const [first] = messages
  const requests = chosen.map(({ request }) => request)
  const all = first === undefined ? [] : await findHolds(table, requests, first.letter)
  return all.flatMap((found, n) => (chosen[n] === undefined ? [] : { ...chosen[n], found }))
}

async function firstUnfinished(reader: HoldReader, hold: Hold): Promise<HeldSlot | undefined> {
  for (let position = hold.head; position < hold.tail; position++) {
    const slot = await reader.at(hold, position)
    if (isUnfinished(slot)) return slot
  }
  return undefined
}

/** Returns the candidates that can be settled together with `lead`. `isBlocked`: the first event is a dead letter. */
function followersOf(lead: Decided, others: readonly Decided[], isBlocked: boolean): readonly Decided[] {
  const canFollow = ({ message, found, decision: { status } }: Decided, earlier: readonly Decided[]): boolean => {
    // Replacing a stored message could take more actions than the transaction has.
    const isPlain = status === 'duplicate' || status === 'ahead' || (status === 'appended' && !hasLetter(found.row))
    // A message has one id, unless another source has used it. A duplicate in the same batch has the same rows.
    const hasOwnRows = earlier.every((other) => (other.message === message) === (other.found.id === found.id))
    if (!isPlain || !hasOwnRows || found.hold.id !== lead.found.hold.id) return false
    if (message === lead.message) return true

    // An event that runs ahead may need a retry. And a release would keep the messages that it parks in the queue.
    const followsRun = earlier.some((other) => other.message !== message && other.decision.status === 'ahead')
    return !followsRun && (isBlocked || status === 'duplicate')
  }

  const end = others.findIndex((one, n) => !canFollow(one, [lead, ...others.slice(0, n)]))
  return end === -1 ? others : others.slice(0, end)
}

/** Rules 2, 4 and 8, for whole messages as long as they fit into the transaction. */
function planTogether(table: LetterTable, reader: HoldReader, lead: Decided, followers: readonly Decided[]): Plan {
  const { hold } = lead.found
  const settled: Decided[] = []
  let changes: readonly ItemChange[] = []
  let end = hold.tail
  let bytes = 0

  for (const [{ letter }, some] of Map.groupBy([lead, ...followers], ({ message }) => message)) {
    const members = some.flatMap(({ found, decision }) =>
      decision.status === 'appended' ? { found, set: withNewToken(table, decision.set) } : [],
    )
    const pointing = some.flatMap(({ found }) => (positionOf(found) === undefined ? [] : found.pointing))
    const listed = members.length === 0 ? { changes: [], bytes: 0 } : toListed(table, members, letter, end)
    const extended = distinct([...changes, ...pointing, ...listed.changes])
    if (settled.length > 0 && (extended.length >= MAX_ACTIONS || bytes > MAX_BYTES)) break

    settled.push(...some)
    changes = extended
    end += members.length
    bytes += listed.bytes
  }

  const position = lead.decision.status === 'appended' ? hold.tail : positionOf(lead.found)
  if (end === hold.tail) return [held(hold, position, settled), changes]
  const [next, all] = toExtended(table, hold, end, changes)
  reader.noteAppended(hold, next)
  return [held(next, position, settled), all]
}

/**
 * Rule 7. Suppose that event 2 is parked, and an operator replays events 1 and 2. Appending event 1 gives the hold
 * [2, 1], so the handler would end with outdated data. So event 2 gets a second position (`again`): [2, 1, 2].
 */
function planStaying(
  table: LetterTable,
  lead: Decided,
  { position, set }: Extract<Decision, { status: 'stays' }>,
): Plan {
  const { found, message } = lead
  const { hold, row } = found
  const needsSecondPosition = message.isReplay && position < hold.tail - 1
  const again = { position: hold.tail, openKey: row?.openKey ?? indexSortKey({ ...found, ...found.about }) }

  const member = { found, set: withNewToken(table, needsSecondPosition ? { ...set, position, again } : set) }
  const listedAt = needsSecondPosition ? hold.tail : position
  const { changes } = toListed(table, [member], message.letter, listedAt)
  const [next, all] = toExtended(table, hold, listedAt + 1, changes)
  return [held(next, position, [lead]), all]
}

/** If another process read the ledger row before the event joined the hold, its claim then fails. */
function withNewToken({ clock }: LetterTable, set: Item): Item {
  return { ...set, token: clock.id() }
}

function held(hold: Hold, position: number | undefined, decided: readonly Decided[]): ParkResult {
  const settled = decided.map(({ message: { letter }, found: { name, row }, decision }) => ({
    letter,
    name,
    row,
    isAhead: decision.status === 'ahead',
  }))
  return { status: 'held', hold, position, settled }
}
