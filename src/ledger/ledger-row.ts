import { isText, omitUndefined } from '../base/options.ts'
import type { Thrown } from '../base/thrown.ts'
import { causeOf } from '../event/cause.ts'
import { type Event, sha256, uniqueId } from '../event/event.ts'
import type { Series } from './series.ts'

/**
 * One row of the ledger. It says what happened to one event in one handler. In the table, `pk` is the event id (of a
 * foreign message, the SQS message id), and `sk` is `consumer/handler`.
 */
export type LedgerRow = LedgerKey & {
  /**
   * `running`: claimed, while the process may run other handlers too. `alone`: claimed, and the process runs nothing
   * else. So if it crashes, this handler was the cause. `failed`: retrying, waiting or parked, or on its way to the
   * dead-letter queue. `dead`: dead or redriven. `done`: handled, unless `closed` says otherwise.
   */
  readonly status: 'running' | 'alone' | 'failed' | 'dead' | 'done'
  /** Random, and new for each claim. Together with `status`, it identifies one version of the row. */
  readonly token: string
  /** When the lease ends, in ms since 1970. Only used while the status is `running` or `alone`. */
  readonly lease: number
  /** Failed attempts, and crashes while the handler ran alone. A crash is stored by the next claim. */
  readonly attempts: number
  /** How often the handler has run, also in redrives and replays. */
  readonly runs: number
  /**
   * When a `failed` row may be claimed again, in ms since 1970. `Number.MAX_SAFE_INTEGER`: never, because it goes to
   * the dead-letter queue.
   */
  readonly due: number
  /** When a process last changed the row, in ms since 1970. */
  readonly changed: number
  /** The round of the event, in ms since 1970. 0: the first one. */
  readonly round: number
  /** Why it last failed or had to wait: 1–512 bytes without control characters. The next claim keeps it. */
  readonly failure?: string
  /**
   * When DynamoDB may delete the row, in **seconds** since 1970. From then on, the row counts as missing, even if it
   * still exists.
   */
  readonly expires: number
} & Partial<RowDetails>

/** What a row may have besides its state. A row that an older version wrote has none of it. */
type RowDetails = {
  readonly event: EventNames
  /** @deprecated Only old rows have it. `verify` and `showEvent` say which handlers have to run an event. */
  readonly takes: string
  /** The version of the consumer that created the row. All its handlers of that type have to run the event. */
  readonly version: string
  /** The last failed attempts, oldest first. */
  readonly errors: readonly FailedAttempt[]
  /** When the event first failed or had to wait, in ms since 1970. */
  readonly since: number
  /** The last run gave the event back without using up an attempt. */
  readonly waits: true
  /** The message is stored as a letter of so many parts. Then the row does not expire. */
  readonly letter: number
  /** The name of the queue that the letter came from. */
  readonly queue: string
  /** How long its consumer keeps a row, in seconds. Only stored if this one may expire at another time. */
  readonly keep: number
  /** The handler has set a timer, and `forget` finds it by this row. So it stays until then, in seconds since 1970. */
  readonly keepUntil: number
  /** The hold that the event is in, and its position there. */
  readonly hold: string
  readonly position: number
  /** A replay came while the event was in the hold. Once it has ended, it is parked again here. */
  readonly again: { readonly position: number; readonly openKey: string }
  /** The events that the handler has committed. Stored as JSON text. */
  readonly wrote: readonly WrittenEvent[]
  /** The handler had finished this event before a redrive or replay. */
  readonly finished: true
  /** The token of a claim that ended because `when` was false. Read it with `isDeclined`. */
  readonly declinedBy: string
  /** It has ended, but not by its handler. `moved`: the event goes on under another id or name. */
  readonly closed: 'discarded' | 'forgotten' | 'moved'
  /** The handler's new name, if an operator has moved the event to it. */
  readonly movedTo: string
  /** The sort key of the index `open`. */
  readonly openKey: string
  /** Where the next page begins, as JSON text. It may contain personal data. Read it with `cursorOf`. */
  readonly cursor: string
  /** A short hash of the first cursor of this pass, until a later one equals it. Ask `repeatsFirstCursor`. */
  readonly firstCursor: string
  /** The last page that had a `next`. */
  readonly paged: Paged
  /** Its place in the line of a rate limit. Read it with `turnOf`. */
  readonly turn: Turn
  /** The token of a claim whose handler still ran when the time of its function ended. */
  readonly outOfTime: string
  /** Only under a rate limit, where the wait for the next turn overwrites `failure`. Read it with `deferralOf`. */
  readonly deferral: Deferral
  /** Only under a rate limit: the handler's consecutive failed calls in one process, up to this event's last one. */
  readonly streak: Series
}

/** The calls for one event that failed without using up an attempt. The other properties describe the last of them. */
export type Deferral = Series & {
  readonly reason: string
  /** True for `retryLater`. False for a commit that DynamoDB denied or throttled, for example. */
  readonly isRequested: boolean
  /** If the handler has chosen its own delays with `seconds`: their sum, in ms. */
  readonly pollMs?: number
  readonly round: number
  readonly runs: number
}

/** At most `runs` handlers start in `perSeconds`. All that have the same `name` count together. */
export type Rate = { readonly name: string; readonly runs: number; readonly perSeconds: number }

/** `at` is in ms since 1970. It only holds while the row has this `token`. */
export type Turn = Rate & {
  readonly at: number
  readonly token: string
  /** The turns that the event has missed in a row, because a handler with a higher limit of the same name took the slots. */
  readonly missed?: Series
}

/** `token`, `round` and `runs` are those of the page's claim. */
export type Paged = {
  readonly token: string
  readonly round: number
  readonly runs: number
  /** How many pages are written, and how many of them in that round. */
  readonly count: number
  readonly inRound: number
  /** How often its message had been delivered. */
  readonly receives: number
}

/** The names of an event. They lead from a ledger row to the event's row in the outbox table. */
export type EventNames = Pick<Event, 'source' | 'type' | 'key' | 'group' | 'sequence'> & {
  /** The event's own id, if it is not the id in the ledger. */
  readonly id?: string
  /** The ledger id of the event whose handler wrote this one. */
  readonly cause?: string
}

export type WrittenEvent = EventNames & { readonly id: string }

/** What a commit writes besides the items of its handler. */
export type Written = {
  readonly events: readonly WrittenEvent[]
  /** When the last of the events fires, in ms since 1970. */
  readonly lastDeliverAt?: number | undefined
}

/** A page that is not the last. `cursor` is JSON text. `receives`: how often its message was delivered. */
export type NextPage = { readonly cursor: string; readonly receives: number }

/** The error of one attempt. `at` is in ms since 1970. `attempt` counts from 1, and again after a redrive or replay. */
export type FailedAttempt = Thrown & { readonly at: number; readonly attempt: number }

const MAX_NAME_BYTES = 512

/** Names an event. A foreign event can have names of any length: a long one is stored as its hash. */
export function nameEvent(event: Event): EventNames {
  const short = (name: string): string =>
    Buffer.byteLength(name) > MAX_NAME_BYTES ? sha256(name) : name.toWellFormed()
  const optional = (name: unknown): string | undefined => (isText(name) ? short(name) : undefined)
  return {
    source: short(event.source),
    type: short(event.type),
    ...omitUndefined({
      id: uniqueId(event) === event.id ? undefined : short(event.id),
      key: optional(event.key),
      group: optional(event.group),
      sequence: Number.isSafeInteger(event.sequence) ? event.sequence : undefined,
      cause: optional(causeOf(event).cause),
    }),
  }
}

/** The `expires` of an item that must stay: the end of the year 9999. */
export const FOREVER = 253_402_300_799

/** The token of a row whose early claim was withdrawn. Its handler never started, so the row counts as missing. */
export const WITHDRAWN = 'withdrawn'

/** Whether a row counts as missing. Older versions give a row with a letter an expiry, which does not count. */
export function isExpired(row: LedgerRow, now: number): boolean {
  return row.token === WITHDRAWN || (row.expires * 1000 <= now && row.letter === undefined)
}

/** The `due` of a row after its last attempt. */
export const NEVER = Number.MAX_SAFE_INTEGER

export type LedgerKey = {
  /** The event id, or the SQS message id of a foreign message. */
  readonly id: string
  /** `consumer/handler`. A renamed handler has no rows, so it cannot recognize duplicates of earlier events. */
  readonly name: string
}

const STATUSES: ReadonlySet<unknown> = new Set<LedgerRow['status']>(['running', 'alone', 'failed', 'dead', 'done'])

/**
 * Reads a row from plain values. Undefined if it is withdrawn, or if this package did not write it: a foreign row is left
 * unchanged. Never throws.
 */
export function parseLedgerRow(row: Readonly<Record<string, unknown>>): LedgerRow | undefined {
  return row['token'] === WITHDRAWN ? undefined : parseStoredRow(row)
}

/** Also returns a withdrawn row. A claim has to know it, because an INSERT fails as long as the item exists. */
export function parseStoredRow(row: Readonly<Record<string, unknown>>): LedgerRow | undefined {
  const { pk: id, sk: name, status, token, failure } = row
  const { lease, attempts, runs, due, changed, round, expires } = withRound(row) as LedgerRow
  const numbers = { lease, attempts, runs, due, changed, round, expires }
  if (!isText(id) || !isText(name) || !isText(token) || !STATUSES.has(status)) return undefined
  if (!Object.values(numbers).every(Number.isFinite)) return undefined
  const state = { id, name, token, status: status as LedgerRow['status'], ...numbers }
  return { ...state, ...(isText(failure) ? { failure } : {}), ...parseDetails(row) }
}

const LONGEST_LEASE_MS = 3_600_000

/** Rows of commit cf28da9 call the round `life`. They do not say how often or when the handler ran, so that is estimated. */
function withRound(row: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  const { life, round = 0, attempts, lease, status } = row as Partial<LedgerRow> & { readonly life?: unknown }
  if (typeof life !== 'number') return row
  const runs = Number(attempts) + (status === 'failed' || status === 'dead' ? 0 : 1)
  // Not the end of the lease: a change in the future would look like a wrong clock.
  const changed = Math.max(life, Number(lease) - LONGEST_LEASE_MS)
  // That commit leaves the time of the next try in a dead row, which would look like the mark of a redrive.
  const isOldDeath = status === 'dead' && row['changed'] === undefined
  return { runs, changed, ...row, ...(isOldDeath && { due: NEVER }), round: Math.max(life, round) }
}

const isNames = (value: unknown): boolean => isText(Object(value).source) && isText(Object(value).type)
const isAttempt = (value: unknown): boolean =>
  Array.isArray(Object(value).frames) && Array.isArray(Object(value).causes)

const isSeries = (value: unknown): boolean =>
  ['count', 'since', 'at'].every((name) => Number.isFinite(Object(value)[name]))

const DETAILS = Object.entries({
  event: isNames,
  takes: isText,
  version: isText,
  errors: (value) => Array.isArray(value) && value.every(isAttempt),
  since: Number.isFinite,
  waits: (value) => value === true,
  letter: Number.isSafeInteger,
  queue: isText,
  keep: Number.isSafeInteger,
  keepUntil: Number.isSafeInteger,
  hold: isText,
  position: Number.isSafeInteger,
  again: (value) => Number.isSafeInteger(Object(value).position) && isText(Object(value).openKey),
  wrote: (value) => Array.isArray(value) && value.every(isNames),
  finished: (value) => value === true,
  declinedBy: isText,
  closed: isText,
  movedTo: isText,
  openKey: isText,
  cursor: isText,
  firstCursor: isText,
  paged: (value) => Number.isSafeInteger(Object(value).count),
  turn: (value) => Number.isFinite(Object(value).at),
  outOfTime: isText,
  deferral: (value) => isSeries(value) && isText(Object(value).reason),
  streak: isSeries,
} satisfies Record<keyof RowDetails, (value: unknown) => boolean>)

/** Reads the details of a row or a letter. Leaves out those that have another form. */
export function parseDetails(stored: Readonly<Record<string, unknown>>): Partial<RowDetails> {
  const item = isText(stored['wrote']) ? { ...stored, wrote: parseJson(stored['wrote']) } : stored
  return Object.fromEntries(DETAILS.filter(([name, fits]) => fits(item[name])).map(([name]) => [name, item[name]]))
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}

/** One conditional write to one row. */
export type LedgerWrite = LedgerKey & {
  /**
   * The write is only applied if the row has this token and status. Each claim has a new token, and its result changes
   * the status. So the two identify one version of the row. Undefined: only if there is no row.
   */
  readonly expect: Pick<LedgerRow, 'token' | 'status'> | undefined
  /** A further condition: the row does not have this attribute. */
  readonly lacks?: keyof RowDetails
  readonly set: Change
}

/** Undefined removes an attribute. */
export type Change = Readonly<Record<string, unknown>> & Pick<LedgerRow, 'status'>

export type WriteAnswer =
  | { readonly status: 'applied' }
  /** The condition failed. `entry` is the current row, or undefined if there is none. */
  | { readonly status: 'refused'; readonly entry: LedgerRow | undefined }
  /**
   * There was no answer, or an unclear one, so the write may have been applied. `retryable`: the same write may succeed
   * soon. `detail`: what DynamoDB said, without values.
   */
  | { readonly status: 'failed'; readonly reason: string; readonly retryable: boolean; readonly detail?: string }

/** Stores the rows of the ledger. */
export type LedgerStore = {
  /** Never throws. */
  readonly write: (write: LedgerWrite) => Promise<WriteAnswer>
  /** Returns the current rows, in the order of the keys. Rejects if some could not be read. */
  readonly read: (keys: readonly LedgerKey[]) => Promise<readonly (LedgerRow | undefined)[]>
}
