import { isText, omitUndefined } from '../base/options.ts'
import { sha256 } from '../event/event.ts'
import { hashedId } from '../event/life.ts'
import { type HistoryEntry, withEntry } from '../table/history.ts'
import type { Claim, ClaimedState, ClaimRequest, Exhausted, Failure } from './decide-claim.ts'
import { type ItemChange, KEEP_SECONDS, seconds } from './dynamo-transactions.ts'
import { type Item, partKey, rowKey, tombstoneKey } from './items.ts'
import type { HandlerState, LedgerEntry } from './ledger-entries.ts'
import {
  type Change,
  type Deferral,
  type FailedAttempt,
  FOREVER,
  isExpired,
  type LedgerRow,
  type LedgerWrite,
  NEVER,
  type NextPage,
  type Turn,
  WITHDRAWN,
  type Written,
} from './ledger-row.ts'
import type { Letter } from './letter.ts'
import { changeRow, dropLetter, type Found, removed, storeLetter } from './letter-parts.ts'
import { indexSortKey, OPEN_KEYS, openKeys } from './open-index.ts'
import { extendSeries } from './series.ts'
import {
  cursorOf,
  deferralOf,
  hashCursor,
  isActive,
  isClaimed,
  isDead,
  isDone,
  nextTry,
  repeatsFirstCursor,
  restartsPages,
  stateOf,
  turnOf,
  wasHandled,
} from './state.ts'

/*
 * Pure functions that build the write for each state transition of a ledger row. `state.ts` defines the states, and
 * docs/internals/ledger.md has the diagram.
 *
 * Each write is conditional on the token and status that were last read, so a stalled process or an operator with stale
 * data changes nothing.
 *
 * DynamoDB and its emulators differ in how one PartiQL statement removes several attributes. So a `LedgerWrite` removes
 * only `openShard`, and sets other obsolete attributes to null.
 */

/** The current time in epoch milliseconds, and how many seconds a ledger row is kept after its last claim. */
export type Times = { readonly now: number; readonly keepSeconds: number }

const UNLISTED: Item = { openShard: undefined }
const LEASE_ENDED = 'the process crashed or timed out while this handler was running'

// Transitions that a consumer or worker writes with a single PartiQL statement

/**
 * Builds the write that claims a row, setting it to `running` or `alone`. Call it after `decideClaim` has allowed the
 * claim for the row `seen`.
 */
export function toClaimed(
  seen: LedgerRow | undefined,
  request: ClaimRequest,
  state: ClaimedState & { readonly token: string },
  times: Times,
): LedgerWrite {
  const { id, name, lease, about } = request
  const again = seen === undefined ? { due: 0 } : claimedAgain(seen, request, times.now)
  const set = {
    ...again,
    ...state,
    ...omitUndefined({ event: about?.event }),
    ...versioned(seen, request, times.now),
    lease,
    changed: times.now,
    ...keptUntil(seen && { ...seen, ...again, ...state }, times),
  }
  return { id, name, expect: seen, set }
}

/**
 * Records the consumer's version, but only when the event is new to this row. Overwriting it with a later version would
 * lose track of which handlers existed when the event first arrived.
 */
function versioned(row: LedgerRow | undefined, { version, life = 0 }: ClaimRequest, now: number): Item {
  if (row === undefined) return omitUndefined({ version })
  return isExpired(row, now) || row.round < life ? { version: version ?? null } : {}
}

/**
 * Returns the extra attributes for claiming an existing row. This adds an unfinished row to the GSI `open`, because a
 * process that crashed could not do so itself.
 */
function claimedAgain(row: LedgerRow, { about, life }: ClaimRequest, now: number): Item {
  const changes = reopened(row, now, life)
  if ((isDone(row) || isExpired(row, now)) && !isText({ ...row, ...changes }.cursor)) return changes
  return {
    ...changes,
    ...listed({ ...row, row, ...omitUndefined({ about }) }, 0, now),
    ...(isClaimed(row) && turnOf(row) === undefined && { failure: LEASE_ENDED }),
  }
}

/** Builds the write that marks a claimed row as handled. `ctx.commit` uses `toCommitted` instead. */
export function toHandled(claim: Claim, now: number): LedgerWrite {
  return byOwner(claim, { status: 'done', ...(claim.row && UNLISTED) }, now)
}

/** Builds the write that marks a claimed row as handled because the `when` filter skipped the event. */
export function toDeclined(claim: Claim, now: number): LedgerWrite {
  const write = toHandled(claim, now)
  return { ...write, set: { ...write.set, declinedBy: claim.token, runs: claim.runs - 1 } }
}

/**
 * Builds the write that records a failed attempt. The row becomes `retrying`, or `exhausted` after the last attempt.
 */
export function toFailed(claim: Claim, failure: Failure, times: Times): LedgerWrite {
  const { attempts, thrown, limitedCall } = failure
  const errors = thrown && withAttempt(claim.row?.errors ?? [], { ...thrown, at: times.now, attempt: attempts })
  const details = omitUndefined({ errors, streak: limitedCall?.streak })
  return toReleased(claim, failure, { attempts, ...details, ...(claim.row?.waits && { waits: null }) }, times)
}

/** Builds the write that releases a claim and postpones the event, without using up an attempt. */
export function toWaiting(claim: Claim, wait: Omit<Failure, 'attempts'>, times: Times): LedgerWrite {
  if (wait.limitedCall === undefined) return toReleased(claim, wait, { waits: true }, times)
  const { streak, isRequested, mayBePoll } = wait.limitedCall
  const { round, runs, row } = claim
  const deferral: Deferral = {
    ...extendSeries(deferralOf(row), times.now),
    ...(mayBePoll && { pollMs: (deferralOf(row)?.pollMs ?? 0) + wait.due - times.now }),
    reason: wait.reason,
    isRequested,
    round,
    runs,
  }
  return toReleased(claim, wait, { waits: true, deferral, streak }, times)
}

/**
 * From `running` back to `none`, for an early claim that was not used. A consumer's role may not allow Delete, so the row
 * expires instead, and stays out of the index. Older versions claim it like any expired row.
 *
 * It is refused if the row has `keep`: then an event of another source with the same id is found through this row.
 */
export function toWithdrawn(claim: Claim, { now, keepSeconds }: Times): LedgerWrite {
  // Older CLIs still see the row. Without `keep`, they would conclude that this ledger keeps its rows for no time.
  const forOlderVersions = { waits: true, due: now, version: null, keep: keepSeconds }
  const set = { status: 'failed', token: WITHDRAWN, runs: 0, expires: seconds(now), ...forOlderVersions } as const
  return { ...byOwner(claim, set, now), lacks: 'keep' }
}

/**
 * The maximum lease, in ms, of an event that a crash interrupted and that now waits for the rate limit. No handler runs
 * during this lease, so it need not cover the function's timeout.
 */
const LONGEST_LEASE_MS = 3_600_000

/**
 * Builds the write that postpones an event for the rate limit, before its handler has started. The row normally becomes
 * `waiting`. A row that was claimed for a retry in isolation (`alone`) goes back to `running` instead. That preserves
 * the evidence of its crash, without which a poison message would never use up its attempts.
 */
export function toAwaitingTurn(claim: Claim, turn: Omit<Turn, 'token'>, due: number, times: Times): LedgerWrite {
  const reason = `waits for its turn under the rate limit ${turn.name}: ${turn.runs} runs in ${turn.perSeconds} s`
  const suspect = claim.status === 'alone' && { status: 'running', lease: Math.min(due, times.now + LONGEST_LEASE_MS) }
  const more = { waits: true, runs: claim.runs - 1, turn: { ...turn, token: claim.token }, ...suspect }
  return toReleased(claim, { due, reason }, more, times)
}

/** Builds the write that marks a row as dead, after its attempts are used up and its message was sent to the DLQ. */
export function toDead(exhausted: Exhausted, now: number): LedgerWrite {
  const { status, attempts, failure } = exhausted
  return byOwner(exhausted, { status: 'dead', attempts, ...(status !== 'failed' && { failure }) }, now)
}

/**
 * Builds a write that is conditional on the row's fencing token and status, so that a stalled process cannot overwrite
 * newer state. Two examples:
 *
 *     A: claims (t1) ── frozen ─────────────────────────── set done if t1, running ──▶ rejected
 *     B:                  lease expires ── claims (t2) ── runs …
 *
 *     A: reads (t1, failed, last attempt) ── sends to DLQ ───────── set dead if t1, failed ──▶ rejected
 *     B:                                     DLQ message is redriven ── claims (t2) ── runs …
 */
export function byOwner({ id, name, token, status }: Claim | Exhausted, set: Change, now: number): LedgerWrite {
  return { id, name, expect: { token, status }, set: { ...set, changed: now } }
}

function toReleased(claim: Claim, { due, reason }: Omit<Failure, 'attempts'>, more: Item, times: Times): LedgerWrite {
  const { now, keepSeconds } = times
  // Extend the TTL for a long delay, so that the row does not expire before the retry is due.
  const isLong = due !== NEVER && due - now > (keepSeconds * 1000) / 2
  const kept = isLong ? { expires: expiry(claim.row, { now: due, keepSeconds }) } : {}
  return byOwner(claim, { status: 'failed', due, failure: reason, ...listed(claim, due, now), ...kept, ...more }, now)
}

/**
 * Returns a row's TTL in epoch seconds. A row never expires while it has a stored message, or the cursor of unfinished
 * work.
 */
export function expiry(row: LedgerRow | undefined, { now, keepSeconds }: Times): number {
  if (row?.letter !== undefined || (isText(row?.cursor) && !isDone(row))) return FOREVER
  return Math.max(seconds(now) + keepSeconds, row?.keepUntil ?? 0)
}

/**
 * Returns a row's TTL attributes. A row with a cursor does not expire, so its normal retention period is saved in
 * `keep` for later.
 */
function keptUntil(row: LedgerRow | undefined, times: Times): Item {
  return { expires: expiry(row, times), ...(isText(row?.cursor) && { keep: times.keepSeconds }) }
}

function listed(
  { id, name, about, row }: Pick<Claim, 'id' | 'name' | 'about' | 'row'>,
  due: number,
  now: number,
): Item {
  return {
    ...openKeys(due === NEVER ? 'dead' : 'retrying', row?.openKey ?? indexSortKey({ id, name, ...about })),
    since: row?.since ?? now,
  }
}

/** Returns the attributes to reset when a finished or expired row is reused, for example by a replay. */
function reopened(row: LedgerRow, now: number, life = 0): Item {
  const ended = { closed: null, since: null, waits: null, ...(row.deferral && { deferral: null }), ...UNLISTED }
  const anew = row.cursor !== undefined && { cursor: null }
  if (isExpired(row, now) || row.round < life) return { ...ended, errors: null, wrote: null, finished: null, ...anew }
  if (!isDone(row)) return {}
  return { ...ended, ...(wasHandled(row) && { finished: true }), ...(restartsPages(row) && anew) }
}

/** Caps the size of a row's error history, because every update of the row costs one write unit per KB. */
const MAX_ERRORS_BYTES = 4096

/** Adds an attempt, and drops the oldest ones that do not fit. */
function withAttempt(errors: readonly FailedAttempt[], attempt: FailedAttempt): readonly FailedAttempt[] {
  const kept = [...errors, attempt]
  while (kept.length > 1 && Buffer.byteLength(JSON.stringify(kept)) > MAX_ERRORS_BYTES) kept.shift()
  return kept
}

// Transitions that are written as part of the `ctx.commit` transaction

/**
 * The maximum number of follow-up events listed in a row, since each replay can add more. This many fit in a DynamoDB
 * item even with the longest allowed fields.
 */
const MAX_WRITTEN = 200

/** Returns the attributes with which `ctx.commit` marks a claimed row as handled. */
export function toCommitted({ row }: Claim, { events, lastDeliverAt }: Written, times: Times): Item {
  const all = new Map([...(row?.wrote ?? []), ...events].map((event) => [event.id, event]))
  const done = row && { ...row, status: 'done' as const }
  return {
    status: 'done',
    changed: times.now,
    ...(events.length > 0 && { wrote: JSON.stringify([...all.values()].slice(-MAX_WRITTEN)) }),
    ...(row && removed(...OPEN_KEYS)),
    ...(row?.cursor !== undefined && { ...removed('cursor', 'firstCursor'), expires: expiry(done, times) }),
    ...keptForTimer(done, lastDeliverAt, times),
  }
}

/**
 * Returns the attributes that checkpoint one page of work. The row becomes `waiting` and is due immediately, and its
 * attempt count is reset for the next page.
 */
export function toNextPage(claim: Claim, page: NextPage, lastDeliverAt: number | undefined, times: Times): Item {
  const { row, token, round, runs } = claim
  const { now, keepSeconds } = times
  const before = cursorOf(row) === undefined ? undefined : row?.paged
  const count = (before?.count ?? 0) + 1
  const inRound = (before?.round === round ? before.inRound : 0) + 1
  return {
    ...{ status: 'failed', waits: true, due: now, changed: now, attempts: 0, errors: undefined },
    failure: `page ${count} is written, and more follow`,
    cursor: page.cursor,
    ...(cursorOf(row) === undefined && { firstCursor: hashCursor(claim.id, page.cursor) }),
    ...(repeatsFirstCursor(row, page.cursor) && removed('firstCursor')),
    paged: { token, round, runs, count, inRound, receives: page.receives },
    ...listed(claim, now, now),
    ...keptForTimer(row, lastDeliverAt, times),
    keep: keepSeconds,
    expires: FOREVER,
  }
}

/**
 * If a commit schedules an event, returns the attributes that extend the row's TTL past that event's `deliverAt` (epoch
 * milliseconds).
 */
function keptForTimer(row: LedgerRow | undefined, deliverAt: number | undefined, times: Times): Item {
  if (deliverAt === undefined) return {}
  const keepUntil = Math.max(seconds(deliverAt) + times.keepSeconds, row?.keepUntil ?? 0)
  return { keep: times.keepSeconds, keepUntil, expires: Math.max(expiry(row, times), keepUntil) }
}

// Transitions that are written in one transaction with the row's stored message

const PARKED: Item = { status: 'failed', due: 0, lease: 0, attempts: 0 }

const nextToken = (row: LedgerRow | undefined, now: number): string => sha256(`${row?.token} ${now}`).slice(0, 32)

/**
 * Returns the attributes that park a new, redriven or replayed event behind its group's dead letter. `storeLetter`
 * writes them along with the event's position in the group's list.
 */
export function toParked(row: LedgerRow | undefined, request: ClaimRequest, now: number): Item {
  const { round, life } = request
  return {
    ...(row && reopened(row, now, life)),
    ...versioned(row, request, now),
    ...PARKED,
    runs: row?.runs ?? 0,
    round,
    changed: now,
  }
}

/**
 * Cleans up a finished row by deleting its stored message. If a replay has queued the event a second time in its held
 * group, parks it again at that position instead.
 */
export function finishLetter(found: Found, now: number): readonly ItemChange[] {
  const { row } = found
  if (row?.again === undefined || row.position === undefined || row.again.position <= row.position)
    return dropLetter(found, now)
  const { position, openKey } = row.again
  const state = { ...reopened(row, now), ...PARKED, token: nextToken(row, now), changed: now, expires: FOREVER }
  return [changeRow(found, { ...state, position, again: undefined, since: now, ...openKeys('dead', openKey) })]
}

/**
 * Resets a dead row to `retrying` with a fresh set of attempts. This is used to redrive a message that is too large to
 * carry the redrive attribute.
 */
export function toReopened(row: LedgerRow, now: number): readonly ItemChange[] {
  const set = {
    status: 'failed',
    round: row.round + 1,
    attempts: 0,
    due: now,
    changed: now,
    token: nextToken(row, now),
  }
  return [changeRow({ ...row, row }, set)]
}

export type Closing = { readonly as: NonNullable<LedgerRow['closed']>; readonly now: number; readonly set?: Item }

/**
 * Closes a row as `discarded`, `forgotten` or `moved`, and deletes its stored message. A row that is already done keeps
 * its state.
 *
 * Replacing the fencing token keeps a running handler from committing. Raising the round number makes the consumer drop
 * the DLQ copy if it is redriven. Only a discarded row keeps its error messages and cursor. A moved row must not,
 * because `forget` could not find that data from the event's new id.
 */
export function toClosed(found: Found, { as, now, set }: Closing): readonly ItemChange[] {
  const { row } = found
  const [change, ...parts] = dropLetter(found, now, {
    ...(row === undefined && { lease: 0, attempts: 0, runs: 0, due: 0 }),
    ...(!isDone(row) && {
      status: 'done',
      closed: as,
      token: nextToken(row, now),
      round: closingRound(found, as, now),
      changed: now,
    }),
    ...(as !== 'discarded' && removed('failure', 'errors', 'deferral', 'cursor', 'firstCursor')),
    ...set,
  })
  return [{ ...change, ...(as !== 'moved' && whilePaging(row)) }, ...parts]
}

/**
 * Returns a looser write condition for a row whose handler is working through pages. Its token changes with every page,
 * faster than the CLI can read and write. So the condition only checks that the row is still in the GSI's `retrying`
 * partition, which it leaves when it finishes or is dead-lettered.
 */
function whilePaging(row: LedgerRow | undefined): Pick<ItemChange, 'expect'> | undefined {
  if (row?.cursor === undefined || row.openKey === undefined || !isActive(row) || stateOf(row) === 'parked')
    return undefined
  const { openShard } = openKeys('retrying', row.openKey)
  return row.expires === FOREVER
    ? { expect: { openShard, expires: FOREVER, round: row.round, letter: row.letter } }
    : undefined
}

/**
 * Returns the round number to store when closing a row. The consumer drops every message with this round number or a
 * lower one.
 */
function closingRound({ id, row }: Found, as: Closing['as'], now: number): number {
  // Without a row, the DLQ copy's round number is unknown. Round numbers never exceed the current time, so `now` blocks
  // it.
  if (row === undefined) return now
  // With legacy hashed ids, reusing a key creates a new event with the same id, whose round number is its creation
  // time. That event must not be blocked.
  const mayComeAgain = row.event !== undefined && id === hashedId(row.event.source, row.event.key ?? '')
  // A replay uses its start time as its round number. Storing `now` thus keeps an already queued replay from undoing
  // the discard.
  const stopsReplays = as === 'discarded' && !wasHandled(row) && !mayComeAgain
  return Math.max(row.round + 1, stopsReplays ? now : 0)
}

/**
 * Builds the writes for the `discard` command. For a stored message without a row, they are conditional on no redrive
 * having happened since it was read.
 */
export function toDiscarded(
  found: LedgerEntry,
  act: HistoryEntry,
  now: number,
  more: Item = {},
): readonly ItemChange[] {
  const { row, event, redrivenAt: due } = found
  const set = { history: withEntry(row?.history ?? [], act), ...omitUndefined({ event }), ...more }
  const first = partKey(found, 0).sk
  return toClosed(found, { as: 'discarded', now, set }).map((change) =>
    row === undefined && change.key.sk === first ? { ...change, expect: { due } } : change,
  )
}

/**
 * The ledger entry of a handler that has not finished an event. `dueAt` is when the event will be sent, in epoch
 * milliseconds. `keepSeconds` is the ledger's retention period.
 */
export type Unfinished = LedgerEntry & { readonly dueAt: number; readonly keepSeconds: number }

/**
 * Discards an event whose SQS message may still arrive, and records when that message is due. If there is no row yet,
 * creates one with a TTL past that time, even if the event is scheduled for next year.
 */
export function toStopped(found: Unfinished, act: HistoryEntry, now: number): readonly ItemChange[] {
  if (found.row !== undefined) return toDiscarded(found, act, now, { due: nextMessage(found.row, now) })
  const due = Math.max(now, found.dueAt)
  const keep = Math.max(KEEP_SECONDS, found.keepSeconds)
  return toDiscarded(found, act, now, { due, keep, expires: seconds(due) + keep })
}

/**
 * Marks a dead letter as `redriven`, before its message is sent. The round number is unchanged, so a held group stays
 * blocked until the message arrives. Replacing the token makes a concurrent discard fail its condition.
 */
export function toRedriven(found: LedgerEntry, act: HistoryEntry, now: number): readonly ItemChange[] {
  const { row } = found
  if (row === undefined) return [{ key: partKey(found, 0), set: { due: now }, expect: { letter: found.parts } }]
  // Write `changed` explicitly. Legacy rows (commit cf28da9) lack it, and are not recognized as redriven without it.
  const { changed } = row
  const mark = { status: 'dead', changed, due: Math.max(now, changed + 1), token: nextToken(row, now) }
  return [changeRow(found, { ...mark, history: withEntry(row.history, act) })]
}

/**
 * Reverts `toRedriven` when the message could not be sent. The row becomes `dead` again, or gets back the time of its
 * previous redrive. The write is conditional on the token that `toRedriven` set.
 */
export function toUnsent(unmarked: LedgerEntry, markedAt: number): readonly ItemChange[] {
  const { row, redrivenAt } = unmarked
  if (row === undefined) return [{ key: partKey(unmarked, 0), set: { due: redrivenAt }, expect: { due: markedAt } }]
  const expect = { token: nextToken(row, markedAt), status: 'dead' }
  return [{ key: rowKey(row), set: { due: redrivenAt ?? NEVER }, expect }]
}

/**
 * Stores the message of `from` under a renamed handler, after that message was redriven. The new row is marked as
 * `redriven`, with a round number just below the message's, so that the message runs.
 */
export function toRenamed(
  from: LedgerEntry,
  to: LedgerEntry,
  letter: Letter,
  act: HistoryEntry,
): readonly ItemChange[] {
  const { row, id, name } = to
  const now = from.ledger.clock.now()
  const set = {
    ...removed('closed', 'movedTo'),
    ...{ status: 'dead', token: nextToken(row, now), round: row?.round ?? -1, changed: now, due: now + 1 },
    ...{ lease: 0, attempts: from.row?.attempts ?? 0, runs: row?.runs ?? 0 },
    failure: `moved from ${from.name}`,
    history: withEntry(row?.history ?? [], act),
    ...omitUndefined({ event: from.event, keep: from.row?.keep }),
    since: now,
  }
  return storeLetter({ id, name, row }, letter, { place: placeUnder(name, from, letter), set, now })
}

/**
 * Copies the paging cursor of `from` to a renamed handler's row, before the message is redriven. If that row is missing
 * or `moved`, it becomes a dead letter with the stored message. The cursor then cannot expire, and the CLI lists the
 * event if the redrive is interrupted.
 */
export function toCursorMoved(from: LedgerEntry, to: LedgerEntry, letter: Letter | undefined): readonly ItemChange[] {
  const { row, id, name } = to
  const now = from.ledger.clock.now()
  const { cursor, firstCursor, paged, finished, round = 0, attempts = 0, keep = KEEP_SECONDS } = from.row ?? {}
  const runs = row?.runs ?? 0
  // Replace the fencing token, so that a handler that has already started at an earlier page cannot commit.
  const token = nextToken(row, now)
  const place = {
    cursor,
    firstCursor,
    paged: { ...paged, runs, inRound: 0, receives: 0 },
    token,
    ...omitUndefined({ finished }),
  }
  const unforgotten = { key: tombstoneKey(id), set: { expires: seconds(now) }, expect: { forgotten: undefined } }
  if (row !== undefined && !isDone(row)) return [changeRow(to, { ...place, keep, expires: FOREVER }), unforgotten]
  const set = {
    ...removed('closed', 'movedTo', 'waits'),
    // Carry over the round number. If it were below the event's creation time (`life`), the row would be mistaken for
    // an older event with the same hashed id, and the cursor would be cleared.
    ...{ status: 'dead', round: Math.max(round, row?.round ?? 0), changed: now, due: NEVER, lease: 0, attempts, runs },
    ...{ ...place, keep, since: now, failure: `moved from ${from.name}`, ...omitUndefined({ event: from.event }) },
  }
  if (letter === undefined) return [changeRow(to, { ...set, expires: seconds(now) + keep }), unforgotten]
  return storeLetter({ id, name, row }, letter, { place: placeUnder(name, from, letter), set, now })
}

function placeUnder(name: string, from: LedgerEntry, letter: Letter): string {
  const [, ...order] = (from.openKey ?? indexSortKey({ ...from, ...letter })).split(' ', 4)
  return [name, ...order].join(' ')
}

/**
 * Builds the writes that erase a row's data for `forget`. Also records when its SQS message is next due: see
 * `messageDue` in `state.ts`.
 */
export function toForgotten(found: LedgerEntry, act: HistoryEntry): readonly ItemChange[] {
  const { row } = found
  const due = row !== undefined && !isDone(row) && { due: nextMessage(row, act.at) }
  return toClosed(found, { as: 'forgotten', now: act.at, set: { history: [act], ...due } })
}

/**
 * Estimates when SQS will next deliver the row's message, at which point the consumer deletes it. Returns 0 if no
 * message is in the queue.
 */
function nextMessage(row: HandlerState, now: number): number {
  if (stateOf(row) === 'redriven') return now
  // Check the history too. A redrive does not change the state of a parked event, and older releases never set the
  // state `redriven`.
  const wasSent = row.history.some(({ action, at }) => action === 'redrive' && at >= row.changed)
  if (isDead(row) || stateOf(row) === 'parked') return wasSent ? now : 0
  return Math.max(now, nextTry(row) ?? row.lease)
}
