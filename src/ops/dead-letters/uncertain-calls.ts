import { errorName } from '../../base/errors.ts'
import { TIME_RAN_OUT } from '../../base/stored-texts.ts'
import type { FailedAttempt, LedgerRow } from '../../ledger/format/ledger-row.ts'
import { isDone, isGivenUp, wasHandledBefore } from '../../ledger/format/state.ts'
import { readRows } from '../../ledger/store/dynamo-reads.ts'
import { isCrashReason } from '../crashes.ts'
import { formatDuration, formatTime, pluralize } from '../format.ts'
import { readFromAllLedgers } from '../store/read-event.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import type { LetterTarget } from '../stored-messages/resolve-letters.ts'
import type { CheckedSystem } from '../system.ts'
import { isDenied, type SkippedChecks } from '../unchecked.ts'
import { countFailedRuns, describeOldRuns, type FirstRun, findOldRuns } from './old-runs.ts'

/*
 * An attempt that timed out, crashed or got a server error has not seen the outcome of its external call, so that call
 * may have succeeded. A redrive repeats it, perhaps after the called service has forgotten the idempotency key.
 * `redrive` marks each event that has such an attempt. Age alone marks no event, because those marks would hide these.
 */

export const GOT_SERVER_ERROR = 'got HTTP 500 or 502'
export const GOT_UNREADABLE_RESPONSE = 'got an unreadable response'

type ServerFault = typeof GOT_SERVER_ERROR | typeof GOT_UNREADABLE_RESPONSE

/** A run without a known outcome. `at` is in epoch milliseconds, and is absent if it is not stored. */
type UncertainRun = {
  readonly how: 'timed out' | 'lost its connection' | 'crashed' | 'crashed or was postponed' | ServerFault
  readonly at?: number
  /** Set if earlier runs are not stored, so that the first call may be older than `at`. */
  readonly mayBeOlder?: boolean
}

/** These match the errors of HTTP clients and SDKs too, because most timeouts are their own and not the handler's. */
const TIMED_OUT = /timed?out|timed out|time-out|AbortError|DEADLINE_EXCEEDED|\b504\b/i
/** Stripe's client has no socket code in its error, and uses the same text if it could not connect at all. */
const DISCONNECTED = /ECONNRESET|EPIPE|UND_ERR_SOCKET|socket hang up|An error occurred with our connection to Stripe/
/** Does not match these digits inside an id, a path or a decimal number, or before a common unit. */
const SERVER_ERROR = /(?<![\w.,/#$-])50[02](?!\w|[.,-]\d| (ms|bytes|char|cents))|Bad ?Gateway|Internal ?Server ?Error/i
/** Stripe's client drops the status of a response that is not JSON, such as a gateway's 502 or 504. */
const UNREADABLE_RESPONSE = /Invalid JSON received from the Stripe API/

function howOf(text: string): UncertainRun['how'] | undefined {
  if (TIMED_OUT.test(text) || text.includes(TIME_RAN_OUT)) return 'timed out'
  return DISCONNECTED.test(text) ? 'lost its connection' : undefined
}

function serverFaultOf(text: string): ServerFault | undefined {
  if (SERVER_ERROR.test(text)) return GOT_SERVER_ERROR
  return UNREADABLE_RESPONSE.test(text) ? GOT_UNREADABLE_RESPONSE : undefined
}

const textOf = (error: FailedAttempt): string =>
  [error, ...error.causes].map(({ name, code = '', message }) => `${name} ${code} ${message}`).join(' ')

const lacksErrors = (row: LedgerRow): boolean => countFailedRuns(row) > Math.max(1, row.errors?.length ?? 0)

/** Judges a dead letter by its reason alone. */
function fromReason(reason: string, at: number | undefined, mayBeOlder: boolean): UncertainRun | undefined {
  const how = isCrashReason(reason) && !reason.includes(TIME_RAN_OUT) ? 'crashed' : howOf(reason)
  return how && { how, mayBeOlder, ...(at !== undefined && { at }) }
}

/**
 * Returns the row's earliest run without a known outcome. The earliest one matters, because the called service counts
 * the age of an idempotency key from its first use. Returns `unknown` if the stored errors show no such run, but
 * earlier errors were dropped.
 */
function firstUncertainRun(row: LedgerRow): UncertainRun | 'unknown' | undefined {
  const { errors = [], failure = '', attempts, round, paged, changed, since = changed } = row
  const mayBeOlder = lacksErrors(row)
  const thrown = errors.flatMap((error) => {
    const how = howOf(textOf(error))
    return how === undefined ? [] : [{ how, at: error.at, mayBeOlder }]
  })

  const [first] = errors
  // With pages, `since` is when the first page ended, and says nothing about the failed one.
  const begun = paged === undefined ? since : (first?.at ?? changed)
  // The time of a crash is not stored, so take the earliest that is possible.
  const last = isCrashReason(failure) ? fromReason(failure, begun, false) : fromReason(failure, changed, mayBeOlder)
  if (first === undefined) return last

  // A crash stores no error, and a later failure overwrites its reason. It is then visible only as a run that no error
  // accounts for, and `retryLater` leaves the same trace. Runs of earlier rounds can be counted only if their errors
  // are all there.
  const isCut = first.attempt > 1
  const canCount = attempts > 0 && (round === 0 || !(isCut || wasHandledBefore(row)))
  const unexplained = canCount && countFailedRuns(row) > errors.length + first.attempt - 1
  const postponed: UncertainRun | undefined = unexplained ? { how: 'crashed or was postponed', at: begun } : undefined
  const uncertain = earliest(last ? [...thrown, last] : thrown) ?? postponed
  if (uncertain !== undefined) return uncertain
  return isCut ? 'unknown' : undefined
}

/** Returns the earliest run that got a `ServerFault`. Without stored errors, it judges by the dead letter's reason. */
function firstServerError({ reason }: DeadItem, rows: readonly LedgerRow[]): UncertainRun | undefined {
  if (rows.every(({ errors }) => errors === undefined)) {
    const how = serverFaultOf(reason)
    return how && { how }
  }

  const runs = rows.flatMap((row) =>
    (row.errors ?? []).flatMap((error) => {
      const how = serverFaultOf(textOf(error))
      return how === undefined ? [] : [{ how, at: error.at, mayBeOlder: lacksErrors(row) }]
    }),
  )
  return earliest(runs)
}

export type CallCheck = {
  /** Reads the ledger rows of these dead letters. Returns a note for each whose call may have succeeded. */
  readonly ofLetters: (targets: readonly LetterTarget[]) => Promise<readonly (string | undefined)[]>
  /** The same for a dead outbox row. Only those of workers have run a handler. */
  readonly ofRow: (item: DeadItem) => Promise<string | undefined>
  /** Returns one warning for each handler that has such dead letters, or old ones. */
  readonly warnings: () => readonly string[]
}

function whyUnread(error: unknown): string {
  const why = isDenied(error)
    ? 'that needs dynamodb:BatchGetItem and Query on the ledger'
    : `the ledger could not be read (${errorName(error)})`
  return `whether earlier attempts timed out or crashed: ${why}`
}

type CallCheckOptions = { readonly dryRun?: boolean; readonly onUncertain?: (item: DeadItem) => void }

export function createCallCheck(
  system: CheckedSystem,
  unchecked: SkippedChecks,
  { dryRun, onUncertain }: CallCheckOptions,
): CallCheck {
  const found = new Map<string, UncertainRun[]>()
  /** `listedAs` is the key in `found`, which is `worker` for all handlers of workers. */
  const old: (FirstRun & { readonly listedAs: string })[] = []

  /** These reads only add warnings, so their failure must not fail the redrive. */
  const skip = (error: unknown): undefined => void unchecked.add(whyUnread(error))
  const ago = (at: number, mayBeOlder = false): string =>
    `${mayBeOlder ? 'at least ' : ''}${formatDuration(system.clock.now() - at)} ago`

  const judge = (item: DeadItem, read: readonly (LedgerRow | undefined)[]): string | undefined => {
    const rows = read.filter((row) => row !== undefined)
    old.push(...findOldRuns(item, rows, system.clock.now()).map((run) => ({ ...run, listedAs: item.handler })))

    const unfinished = rows.filter((row) => !isDone(row))
    const all = unfinished.flatMap((row) => firstUncertainRun(row) ?? [])
    const unanswered =
      earliest(all.filter((one) => one !== 'unknown')) ??
      // A dead outbox row does not store when it failed.
      fromReason(item.reason, item.where === 'row' ? undefined : item.since, true)
    if (unanswered === undefined && dryRun && all.length > 0)
      unchecked.add(`whether the first attempts of ${item.handler} timed out: the ledger keeps only the last errors`)
    const run = unanswered ?? firstServerError(item, unfinished)
    if (run === undefined) return undefined

    const runs = found.get(item.handler) ?? []
    runs.push(run)
    onUncertain?.(item)
    found.set(item.handler, runs)

    const when = run.at === undefined ? '' : ` ${ago(run.at, run.mayBeOlder)}`
    return `An attempt ${run.how}${when}, so its call may have succeeded`
  }

  const step = dryRun
    ? 'Before you redrive, check with the called service which calls took effect, and whether it still keeps their idempotency keys.'
    : 'Check with the called service which calls took effect twice.'
  const advice = `${step} See "A call may have succeeded" in the runbook.`
  const describeAges = (runs: readonly FirstRun[]): readonly string[] =>
    [...Map.groupBy(runs, ({ handler }) => handler)].map(([handler, own]) =>
      describeOldRuns(handler, own, system.clock.now()),
    )

  const warning = ([handler, runs]: readonly [string, readonly UncertainRun[]]): string => {
    const hows = [...new Set(runs.map(({ how }) => how))].join(', or ')
    const { at } = earliest(runs) ?? {}
    const mayBeOlder = runs.some((run) => run.mayBeOlder)
    const orEarlier = mayBeOlder ? ' or earlier' : ''
    const when = at === undefined ? '' : ` The first was ${ago(at, mayBeOlder)}, at ${formatTime(at)}${orEarlier}.`
    const marked = `In ${handler}, ${pluralize(runs.length, 'event has', 'events have')} an attempt that ${hows}.${when} Its call may have succeeded, and a redrive repeats it. ${advice}`
    return [marked, ...describeAges(old.filter(({ listedAs }) => listedAs === handler))].join(' ')
  }

  return {
    ofLetters: async (targets) => {
      const rows = new Map<LetterTarget, LedgerRow | undefined>()
      const stored = targets.filter(({ copy }) => copy === undefined)
      for (const some of Map.groupBy(stored, ({ letter }) => letter.ledger.tableName).values()) {
        const letters = some.map(({ letter }) => letter)
        const read = letters[0] && (await readRows(letters[0].ledger, letters).catch(skip))
        for (const [n, target] of some.entries()) rows.set(target, read?.[n])
      }

      return targets.map((target) =>
        judge(target.letter.item, target.copy?.ledgerEntries.map(({ row }) => row) ?? [rows.get(target)]),
      )
    },
    ofRow: async (item) => {
      if (item.handler !== 'worker') return undefined
      const { ledgerEntries = [] } = (await readFromAllLedgers(system, item.id).catch(skip)) ?? {}
      return judge(item, ledgerEntries.map(({ row }) => row).filter(isGivenUp))
    },
    warnings: () => [
      ...Array.from(found, warning),
      ...describeAges(old.filter(({ listedAs }) => !found.has(listedAs))).map((text) => `${text} ${advice}`),
    ],
  }
}

function earliest(runs: readonly UncertainRun[]): UncertainRun | undefined {
  const timeOf = ({ at = Number.MAX_SAFE_INTEGER }: UncertainRun): number => at
  return runs.toSorted((a, b) => timeOf(a) - timeOf(b))[0]
}
