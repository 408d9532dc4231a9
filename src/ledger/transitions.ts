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
 * Every change of a row's state, as data. `state.ts` names the states, and docs/internals/ledger.md draws the edges.
 *
 * Each has the condition that the row still has the token and status that were read. A process that was frozen for too
 * long, or an operator who saw an older state, changes nothing.
 *
 * Engines differ in how one PartiQL statement removes several attributes. So a `LedgerWrite` only removes `openShard`,
 * and a detail that no longer holds becomes null.
 */

/** `now` is in ms since 1970. `keepSeconds`: how long a row is kept after its last claim. */
export type Times = { readonly now: number; readonly keepSeconds: number }

const UNLISTED: Item = { openShard: undefined }
const LEASE_ENDED = 'the process crashed or timed out while this handler was running'

// By a consumer or worker, in one statement

/** To `running` or `alone`, if `decideClaim` has allowed it for the row `seen`. */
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

/** Only a new row gets the version. A later one must not hide the handlers that the first had. */
function versioned(row: LedgerRow | undefined, { version, life = 0 }: ClaimRequest, now: number): Item {
  if (row === undefined) return omitUndefined({ version })
  return isExpired(row, now) || row.round < life ? { version: version ?? null } : {}
}

/** A crash writes nothing, so the claim that takes over puts the row into the index. */
function claimedAgain(row: LedgerRow, { about, life }: ClaimRequest, now: number): Item {
  const changes = reopened(row, now, life)
  if ((isDone(row) || isExpired(row, now)) && !isText({ ...row, ...changes }.cursor)) return changes
  return {
    ...changes,
    ...listed({ ...row, row, ...omitUndefined({ about }) }, 0, now),
    ...(isClaimed(row) && turnOf(row) === undefined && { failure: LEASE_ENDED }),
  }
}

/** From `running` or `alone`. `ctx.commit` does the same with `toCommitted`. */
export function toHandled(claim: Claim, now: number): LedgerWrite {
  return byOwner(claim, { status: 'done', ...(claim.row && UNLISTED) }, now)
}

/** From `running` or `alone` to `handled`, if `when` was false. */
export function toDeclined(claim: Claim, now: number): LedgerWrite {
  const write = toHandled(claim, now)
  return { ...write, set: { ...write.set, declinedBy: claim.token, runs: claim.runs - 1 } }
}

/** From `running` or `alone` to `retrying`, or after the last attempt to `exhausted`. */
export function toFailed(claim: Claim, failure: Failure, times: Times): LedgerWrite {
  const { attempts, thrown, limitedCall } = failure
  const errors = thrown && withAttempt(claim.row?.errors ?? [], { ...thrown, at: times.now, attempt: attempts })
  const details = omitUndefined({ errors, streak: limitedCall?.streak })
  return toReleased(claim, failure, { attempts, ...details, ...(claim.row?.waits && { waits: null }) }, times)
}

/** From `running` or `alone`, without using up an attempt. */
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

/** How long a suspect that waits for its turn keeps its lease at most, in ms. No handler runs under it, so a timeout may be longer. */
const LONGEST_LEASE_MS = 3_600_000

/**
 * From `running` to `waiting`, before the handler has started. From `alone` to `running`, so that a suspect stays one.
 * Otherwise its crashes would never use up an attempt.
 */
export function toAwaitingTurn(claim: Claim, turn: Omit<Turn, 'token'>, due: number, times: Times): LedgerWrite {
  const reason = `waits for its turn under the rate limit ${turn.name}: ${turn.runs} runs in ${turn.perSeconds} s`
  const suspect = claim.status === 'alone' && { status: 'running', lease: Math.min(due, times.now + LONGEST_LEASE_MS) }
  const more = { waits: true, runs: claim.runs - 1, turn: { ...turn, token: claim.token }, ...suspect }
  return toReleased(claim, { due, reason }, more, times)
}

/** From `exhausted`, once the dead-letter queue has the copy. */
export function toDead(exhausted: Exhausted, now: number): LedgerWrite {
  const { status, attempts, failure } = exhausted
  return byOwner(exhausted, { status: 'dead', attempts, ...(status !== 'failed' && { failure }) }, now)
}

/**
 * Writes only if the row still has the same token and status. So a process that was frozen for too long changes
 * nothing:
 *
 *     A: claims (t1) ── frozen ─────────────────────────── set done if t1, running ──▶ refused
 *     B:                  lease ends ── claims (t2) ── runs …
 *
 *     A: reads (t1, failed, last attempt) ── copies ─────────── set dead if t1, failed ──▶ refused
 *     B:                  the copy is redriven: a later round ── claims (t2) ── runs …
 */
export function byOwner({ id, name, token, status }: Claim | Exhausted, set: Change, now: number): LedgerWrite {
  return { id, name, expect: { token, status }, set: { ...set, changed: now } }
}

function toReleased(claim: Claim, { due, reason }: Omit<Failure, 'attempts'>, more: Item, times: Times): LedgerWrite {
  const { now, keepSeconds } = times
  // A row must not expire while it waits.
  const isLong = due !== NEVER && due - now > (keepSeconds * 1000) / 2
  const kept = isLong ? { expires: expiry(claim.row, { now: due, keepSeconds }) } : {}
  return byOwner(claim, { status: 'failed', due, failure: reason, ...listed(claim, due, now), ...kept, ...more }, now)
}

/** A row does not expire while it has a letter, or an unfinished handler has a cursor. */
export function expiry(row: LedgerRow | undefined, { now, keepSeconds }: Times): number {
  if (row?.letter !== undefined || (isText(row?.cursor) && !isDone(row))) return FOREVER
  return Math.max(seconds(now) + keepSeconds, row?.keepUntil ?? 0)
}

/** `keep` says how long a row with a cursor is kept once that is gone. */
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

/** What changes when an event starts in a row that is there already. */
function reopened(row: LedgerRow, now: number, life = 0): Item {
  const ended = { closed: null, since: null, waits: null, ...(row.deferral && { deferral: null }), ...UNLISTED }
  const anew = row.cursor !== undefined && { cursor: null }
  if (isExpired(row, now) || row.round < life) return { ...ended, errors: null, wrote: null, finished: null, ...anew }
  if (!isDone(row)) return {}
  return { ...ended, ...(wasHandled(row) && { finished: true }), ...(restartsPages(row) && anew) }
}

/** Each write of a row costs one unit for each KB. */
const MAX_ERRORS_BYTES = 4096

/** Adds an attempt, and drops the oldest ones that do not fit. */
function withAttempt(errors: readonly FailedAttempt[], attempt: FailedAttempt): readonly FailedAttempt[] {
  const kept = [...errors, attempt]
  while (kept.length > 1 && Buffer.byteLength(JSON.stringify(kept)) > MAX_ERRORS_BYTES) kept.shift()
  return kept
}

// In the transaction of `ctx.commit`

/** Replays can add events to a row. So many fit into an item, even with the longest names. */
const MAX_WRITTEN = 200

/** From `running` or `alone` to `handled`. */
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

/** From `running` or `alone` to `waiting`, due at once. The next page has all its attempts. */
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

/** What a commit adds to the row if it writes an event that fires at `deliverAt`, in ms since 1970. */
function keptForTimer(row: LedgerRow | undefined, deliverAt: number | undefined, times: Times): Item {
  if (deliverAt === undefined) return {}
  const keepUntil = Math.max(seconds(deliverAt) + times.keepSeconds, row?.keepUntil ?? 0)
  return { keep: times.keepSeconds, keepUntil, expires: Math.max(expiry(row, times), keepUntil) }
}

// In a transaction with the row's letter

const PARKED: Item = { status: 'failed', due: 0, lease: 0, attempts: 0 }

const nextToken = (row: LedgerRow | undefined, now: number): string => sha256(`${row?.token} ${now}`).slice(0, 32)

/** From no row, or in a later round. `storeLetter` writes it, together with a position in the hold. */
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

/** For a row that is done: empties its letter, or parks it again if a replay has given it a later position. */
export function finishLetter(found: Found, now: number): readonly ItemChange[] {
  const { row } = found
  if (row?.again === undefined || row.position === undefined || row.again.position <= row.position)
    return dropLetter(found, now)
  const { position, openKey } = row.again
  const state = { ...reopened(row, now), ...PARKED, token: nextToken(row, now), changed: now, expires: FOREVER }
  return [changeRow(found, { ...state, position, again: undefined, since: now, ...openKeys('dead', openKey) })]
}

/** From `dead` to `retrying` in the next round, for a message that has no room for the attribute that starts one. */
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
 * From any state to `discarded`, `forgotten` or `moved`. It empties the letter. A row that is done keeps its state.
 *
 * The new token stops a process that is running the handler. The next round stops the copy in the dead-letter queue.
 * Only `discarded` keeps the texts of errors and the cursor: the new id of a `moved` event would not lead `forget` to them.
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
 * Pages change the token faster than a command reads and writes. So the condition for such a row is only that it is still
 * unfinished: the last page takes it out of the index, and a dead letter moves it to the other list.
 */
function whilePaging(row: LedgerRow | undefined): Pick<ItemChange, 'expect'> | undefined {
  if (row?.cursor === undefined || row.openKey === undefined || !isActive(row) || stateOf(row) === 'parked')
    return undefined
  const { openShard } = openKeys('retrying', row.openKey)
  return row.expires === FOREVER
    ? { expect: { openShard, expires: FOREVER, round: row.round, letter: row.letter } }
    : undefined
}

/** No message of this round or an earlier one runs the closed row. */
function closingRound({ id, row }: Found, as: Closing['as'], now: number): number {
  // Without a row, the round of the copy is not known. It is earlier than now.
  if (row === undefined) return now
  // A hashed id comes again if its key is used again, with the time of that write as its round. That event must run.
  const mayComeAgain = row.event !== undefined && id === hashedId(row.event.source, row.event.key ?? '')
  // The round of a replay is the time when it began. So a replay that is in the queue does not undo a discard.
  const stopsReplays = as === 'discarded' && !wasHandled(row) && !mayComeAgain
  return Math.max(row.round + 1, stopsReplays ? now : 0)
}

/** What `discard` does. For a letter without a row, the condition is that no redrive has marked it since it was read. */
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

/** A handler that has not finished an event. `dueAt`: when the event is sent, in ms since 1970. `keepSeconds`: of its ledger. */
export type Unfinished = LedgerEntry & { readonly dueAt: number; readonly keepSeconds: number }

/**
 * From `none` or an unfinished state to `discarded`, while the event may still be on its way. The row notes when its
 * message is due. A new one must outlive that message, even if the event is scheduled for next year.
 */
export function toStopped(found: Unfinished, act: HistoryEntry, now: number): readonly ItemChange[] {
  if (found.row !== undefined) return toDiscarded(found, act, now, { due: nextMessage(found.row, now) })
  const due = Math.max(now, found.dueAt)
  const keep = Math.max(KEEP_SECONDS, found.keepSeconds)
  return toDiscarded(found, act, now, { due, keep, expires: seconds(due) + keep })
}

/**
 * From `exhausted`, `dead` or `redriven`, before the message is sent. The row stays in its round, so it still blocks its
 * hold until that message comes. The new token stops a discard that has read it as dead.
 */
export function toRedriven(found: LedgerEntry, act: HistoryEntry, now: number): readonly ItemChange[] {
  const { row } = found
  if (row === undefined) return [{ key: partKey(found, 0), set: { due: now }, expect: { letter: found.parts } }]
  // A row of commit cf28da9 has no `changed` yet, and only counts as redriven with one.
  const { changed } = row
  const mark = { status: 'dead', changed, due: Math.max(now, changed + 1), token: nextToken(row, now) }
  return [changeRow(found, { ...mark, history: withEntry(row.history, act) })]
}

/**
 * From `redriven` back to `dead`, or to the time of an earlier redrive, if the message was not sent after all. Its condition
 * is the token of `toRedriven`.
 */
export function toUnsent(unmarked: LedgerEntry, markedAt: number): readonly ItemChange[] {
  const { row, redrivenAt } = unmarked
  if (row === undefined) return [{ key: partKey(unmarked, 0), set: { due: redrivenAt }, expect: { due: markedAt } }]
  const expect = { token: nextToken(row, markedAt), status: 'dead' }
  return [{ key: rowKey(row), set: { due: redrivenAt ?? NEVER }, expect }]
}

/**
 * From `none` or `moved` to `redriven`: stores the letter of `from` under the handler's new name, once its message was
 * sent. The row stands one round before that message.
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
 * Gives the cursor of `from` to the handler's new name, before its message is sent. A row that is `none` or `moved` there
 * becomes `dead`, with the letter. So the cursor does not expire, and a listing shows it if the message never follows.
 */
export function toCursorMoved(from: LedgerEntry, to: LedgerEntry, letter: Letter | undefined): readonly ItemChange[] {
  const { row, id, name } = to
  const now = from.ledger.clock.now()
  const { cursor, firstCursor, paged, finished, round = 0, attempts = 0, keep = KEEP_SECONDS } = from.row ?? {}
  const runs = row?.runs ?? 0
  // The new token stops a run that has begun at an earlier page.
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
    // In a round before the `life` of its message, the row would belong to an earlier event, and lose the cursor.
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

/** What `forget` does to a row. It notes when the row's message comes next: see `messageDue` in `state.ts`. */
export function toForgotten(found: LedgerEntry, act: HistoryEntry): readonly ItemChange[] {
  const { row } = found
  const due = row !== undefined && !isDone(row) && { due: nextMessage(row, act.at) }
  return toClosed(found, { as: 'forgotten', now: act.at, set: { history: [act], ...due } })
}

/** When the row's message is received next, and then deleted. 0: it has none. */
function nextMessage(row: HandlerState, now: number): number {
  if (stateOf(row) === 'redriven') return now
  // Parked events, and the redrives of older versions, have no mark.
  const wasSent = row.history.some(({ action, at }) => action === 'redrive' && at >= row.changed)
  if (isDead(row) || stateOf(row) === 'parked') return wasSent ? now : 0
  return Math.max(now, nextTry(row) ?? row.lease)
}
