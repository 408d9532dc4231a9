import { INVALID_ACTION } from '../../base/errors.ts'
import { TIME_RAN_OUT } from '../../base/stored-texts.ts'
import type { FailedAttempt, LedgerRow } from '../../ledger/format/ledger-row.ts'
import { wasHandledBefore } from '../../ledger/format/state.ts'
import { isCrashReason } from '../crashes.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { countFailedRuns } from './old-runs.ts'

/*
 * Did a dead letter's handler have an *uncertain run*: one that never saw the outcome of its external call?
 *
 * A ledger row stores the errors of its last attempts, the reason for its last failure, and how often the handler ran.
 * The first rule that finds a run decides. If it finds several, the earliest counts, because the called service
 * measures the age of an idempotency key from its first use.
 *
 *   1. A row's errors or reason show a timeout, a lost connection or a crash.
 *      If they do not, but the row has more runs than errors, one run has crashed or was postponed.
 *   2. The reason in the list of dead letters shows a timeout, a lost connection or a crash.
 *   3. A row's errors show a server error. If no errors are stored, the listed reason is checked for one.
 */

export const GOT_SERVER_ERROR = 'got HTTP 500 or 502'
export const GOT_UNREADABLE_RESPONSE = 'got an unreadable response'

export type UncertainRun = {
  /** Completes the sentence "An attempt …". */
  readonly how:
    | 'timed out'
    | 'lost its connection'
    | 'crashed'
    | 'crashed or was postponed'
    | typeof GOT_SERVER_ERROR
    | typeof GOT_UNREADABLE_RESPONSE
  /** In epoch milliseconds. Undefined if the time is not stored. */
  readonly at: number | undefined
  /** Whether earlier runs may be missing from the evidence, so that the first call may be older than `at`. */
  readonly mayBeOlder: boolean
}

type Finding = {
  readonly run: UncertainRun | undefined
  /** Rules 1 and 2 found nothing, but a row has dropped the errors of its first attempts, which might show more. */
  readonly mayMissTimeout: boolean
}

/** Applies the rules to a dead letter. `rows` are its unfinished ledger rows, if they could be read. */
export function findUncertainRun(item: DeadItem, rows: readonly LedgerRow[]): Finding {
  const unanswered = earliest(rows.map((row) => firstUnansweredRun(row) ?? runWithoutError(row))) ?? listedRun(item)
  if (unanswered !== undefined) return { run: unanswered, mayMissTimeout: false }

  return { run: firstServerError(item, rows), mayMissTimeout: rows.some((row) => countDroppedErrors(row) > 0) }
}

/** Rule 1: the earliest timeout, lost connection or crash that the row shows. */
function firstUnansweredRun(row: LedgerRow): UncertainRun | undefined {
  const { failure = '' } = row
  // The time of a crash is not stored, so take the earliest that is possible.
  const lastRun = isCrashReason(failure)
    ? runFromReason(failure, { at: failingSince(row), mayBeOlder: false })
    : runFromReason(failure, { at: row.changed, mayBeOlder: mayLackFirstRun(row) })

  return earliest([...runsFromErrors(row, noAnswerIn), lastRun])
}

/**
 * Rule 1, second part. A crash stores no error, and a later failure overwrites its reason. It is then visible only as a
 * run that no error accounts for. `retryLater` leaves the same trace.
 */
function runWithoutError(row: LedgerRow): UncertainRun | undefined {
  const { errors = [], attempts, round } = row
  if (errors.length === 0 || attempts === 0) return undefined

  // The count of runs includes earlier rounds. Their successful runs and dropped errors would look like crashes.
  const droppedErrors = countDroppedErrors(row)
  if (round !== 0 && (droppedErrors > 0 || wasHandledBefore(row))) return undefined

  if (countFailedRuns(row) <= errors.length + droppedErrors) return undefined
  return { how: 'crashed or was postponed', at: failingSince(row), mayBeOlder: false }
}

/** Rule 2. A dead outbox row does not store when it failed. */
function listedRun({ reason, where, since }: DeadItem): UncertainRun | undefined {
  return runFromReason(reason, { at: where === 'row' ? undefined : since, mayBeOlder: true })
}

/** Rule 3. */
function firstServerError({ reason }: DeadItem, rows: readonly LedgerRow[]): UncertainRun | undefined {
  const hasStoredErrors = rows.some(({ errors }) => errors !== undefined)
  if (hasStoredErrors) return earliest(rows.flatMap((row) => runsFromErrors(row, serverErrorIn)))

  const how = serverErrorIn(reason)
  return how && { how, at: undefined, mayBeOlder: false }
}

/** Returns a run for each stored error in whose text `recognize` finds something. */
function runsFromErrors(row: LedgerRow, recognize: (text: string) => How | undefined): readonly UncertainRun[] {
  return (row.errors ?? []).flatMap((error) => {
    const how = recognize(textOf(error))
    return how === undefined ? [] : [{ how, at: error.at, mayBeOlder: mayLackFirstRun(row) }]
  })
}

/** The reason for a crash can say that the function's time ran out. That counts as a timeout. */
function runFromReason(reason: string, time: Omit<UncertainRun, 'how'>): UncertainRun | undefined {
  const how = isCrashReason(reason) && !reason.includes(TIME_RAN_OUT) ? 'crashed' : noAnswerIn(reason)
  return how && { how, ...time }
}

/** How many attempts came before the oldest stored error, in that error's round. */
function countDroppedErrors({ errors: [oldest] = [] }: LedgerRow): number {
  return oldest === undefined ? 0 : oldest.attempt - 1
}

/** Whether some failed runs have left neither an error nor the reason. */
function mayLackFirstRun(row: LedgerRow): boolean {
  return countFailedRuns(row) > Math.max(1, row.errors?.length ?? 0)
}

/** With pages, `since` is when the first page ended, and says nothing about the page that failed. */
function failingSince({ paged, since, errors, changed }: LedgerRow): number {
  return (paged === undefined ? since : errors?.[0]?.at) ?? changed
}

/** Ignores `undefined`. A run without a time counts as the latest. */
export function earliest(runs: readonly (UncertainRun | undefined)[]): UncertainRun | undefined {
  const timeOf = ({ at = Number.MAX_SAFE_INTEGER }: UncertainRun): number => at
  return runs.filter((run) => run !== undefined).sort((a, b) => timeOf(a) - timeOf(b))[0]
}

type How = UncertainRun['how']

/** These match the errors of HTTP clients and SDKs too, because most timeouts are their own and not the handler's. */
const TIMED_OUT = /timed?out|timed out|time-out|AbortError|DEADLINE_EXCEEDED|\b504\b/i
/** Stripe's client has no socket code in its error, and uses the same text if it could not connect at all. */
const DISCONNECTED = /ECONNRESET|EPIPE|UND_ERR_SOCKET|socket hang up|An error occurred with our connection to Stripe/
/** Does not match these digits inside an id, a path or a decimal number, or before a common unit. */
const SERVER_ERROR = /(?<![\w.,/#$-])50[02](?!\w|[.,-]\d| (ms|bytes|char|cents))|Bad ?Gateway|Internal ?Server ?Error/i
/** Stripe's client drops the status of a response that is not JSON, such as a gateway's 502 or 504. */
const UNREADABLE_RESPONSE = /Invalid JSON received from the Stripe API/

/** DynamoDB's reason for an invalid action is left out, because it can quote a name such as `:timeout`. */
function noAnswerIn(whole: string): How | undefined {
  const text = whole.replace(INVALID_ACTION, '')
  if (TIMED_OUT.test(text) || whole.includes(TIME_RAN_OUT)) return 'timed out'
  return DISCONNECTED.test(text) ? 'lost its connection' : undefined
}

function serverErrorIn(whole: string): How | undefined {
  const text = whole.replace(INVALID_ACTION, '')
  if (SERVER_ERROR.test(text)) return GOT_SERVER_ERROR
  return UNREADABLE_RESPONSE.test(text) ? GOT_UNREADABLE_RESPONSE : undefined
}

function textOf(error: FailedAttempt): string {
  return [error, ...error.causes].map(({ name, code = '', message }) => `${name} ${code} ${message}`).join(' ')
}
