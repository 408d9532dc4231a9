import { OutboxError, propertyOf } from '../../base/errors.ts'
import { isText } from '../../base/members.ts'
import type { Cancel } from '../../event/event.ts'
import { checkCancel } from '../../event/validate.ts'
import type { Claim } from '../../ledger/claim/decide-claim.ts'
import type { WrittenEvent } from '../../ledger/format/ledger-row.ts'
import { cursorOf } from '../../ledger/format/state.ts'
import { type LedgerUnavailable, unavailable } from '../../ledger/store/unavailable.ts'
import type { Draft } from '../../transaction/call.ts'
import type { CommitOutcome, CommitRequest, CommitResult } from '../../transaction/commit.ts'
import { digestOf, draftToCompare, timeOf } from '../../transaction/digests.ts'
import { type ClientWrite, marshalAction } from '../../transaction/item-forms.ts'
import type { Attempt, AttemptDependencies } from '../task/task.ts'
import { warnOnce } from '../task/warn-once.ts'
import { limitAfterStart, waitUntil } from '../timeout/request-limit.ts'
import type { CommitOptions } from './commit-request.ts'

/*
 * In the replay of a finished event, `ctx.commit` withholds its events and cancels. May it still save its items? Not if
 * the data would change, and the event that reports the change would never exist. The first rule that applies decides.
 *
 *   1. It changes no item, or the handler says `eventsAgain: false`.                                sent
 *   2. Earlier runs have written each event, and left nothing to cancel.                            sent
 *   3. A condition of its items fails, as in a handler that takes each step only once.              `CONDITION_FAILED`
 *   4. Otherwise.                                                                                   refused
 *
 * An event is known by its source, type, key and `deliverAt`. Without a key, it is known by the digest of its content,
 * which includes its data too. In doubt, it is new. A replay can cut its pages differently, so only a key shows which item an
 * earlier page's event belongs to. In a paged handler, an event without a key therefore never meets rule 2.
 */

type SendCommit = (request: CommitRequest) => Promise<CommitOutcome>

const NOTHING_WRITTEN = `this replay would save items without an event or cancel that no earlier run has written, so nothing was written. To write both, discard this dead letter, and replay it by id with --with-events --with-discarded. Or set \`eventsAgain\` and redrive it: true writes both in every replay, and false only the items. Neither moves an event that has a \`key\`: cancel that key, and use a \`timer\``
const WITHHELD = 'the handler has finished this event before, so its events and cancels are not written again'
const MAY_MISS =
  'this replay withholds the cancels of ctx.commit, and the events of a commit without items. If the first run left them out, replay with --with-events'

const MAX_LOGGED_TYPES = 10
/** A replayed page usually has the events of the earlier page with its number, so the first read is small. */
const PAGES_PER_READ = { first: 5, later: 100 }

/** The permanent error of rule 4. Its dead letter must not hold its group. */
class RefusedReplay extends OutboxError {
  readonly kind = 'refused-replay'

  constructor() {
    super('PERMANENT', NOTHING_WRITTEN)
  }
}

/** Accepts whatever a custom outbox may throw. `instanceof` would throw for some proxies. */
export const refusesReplay = (thrown: unknown): boolean => propertyOf(thrown, 'kind') === 'refused-replay'

/** Builds the result of such a commit, in which each event and cancel is `skipped`. */
export function withheldResult({ events = [], cancels = [] }: CommitOptions): CommitResult {
  const result = { events: events.map(() => ({ inserted: false, state: 'skipped' }) as const) }
  if (cancels.length === 0) return result
  return { ...result, cancels: cancels.map((one, n) => ({ ...checkCancel(one, `cancels[${n}]`), status: 'skipped' })) }
}

/**
 * Returns undefined if such a commit may be sent. Otherwise it returns the outcome of a failed condition or read, or
 * throws a {@link RefusedReplay}.
 */
export async function checkWithheld(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  items: readonly ClientWrite[],
  { events = [], cancels = [], next }: CommitOptions,
  send: SendCommit,
): Promise<CommitOutcome | undefined> {
  if (!changesItems(items) || isDeclared(attempt)) return undefined

  const isPaged = next !== undefined || attempt.claim.row?.paged !== undefined
  const drafts = await Promise.all(events.map((event) => draftToCompare(event, dependencies.clock.now())))
  const { keyed = [], keyless = [] } = Object.groupBy(
    drafts.filter((draft) => draft !== undefined),
    ({ event }) => (event.key === undefined ? 'keyless' : 'keyed'),
  )
  const valid = cancels.map((cancel, n) => checkCancel(cancel, `cancels[${n}]`))
  const isNew =
    drafts.includes(undefined) ||
    (isPaged ? keyless.length > 0 : hasNewContent(attempt, keyless)) ||
    (await hasNewKey(dependencies, attempt, keyed)) ||
    (await hasNewCancel(dependencies, attempt, valid))
  if (isNew === false) return undefined
  if (isNew !== true) return { status: 'unavailable', reason: isNew.reason, advice: '', cause: undefined }

  const failure = await tryConditions(dependencies, attempt, items, send)
  if (failure === undefined) throw new RefusedReplay()
  return failure
}

/** Each stored digest accounts for only one event, because a commit can have equal ones. */
function hasNewContent({ claim }: Attempt, drafts: readonly Draft[]): boolean {
  const unused = claim.row?.digests?.split(' ') ?? []
  for (const digest of drafts.map(digestOf)) {
    if (!unused.includes(digest)) return true
    unused.splice(unused.indexOf(digest), 1)
  }
  return false
}

async function hasNewKey(
  { ledger, clock }: AttemptDependencies,
  attempt: Attempt,
  drafts: readonly Draft[],
): Promise<boolean | LedgerUnavailable> {
  const { claim } = attempt
  const limit = limitAfterStart(clock, attempt)
  let unwritten = without(drafts, claim.row?.wrote ?? [])
  for (const runs of pageBatches(claim)) {
    if (unwritten.length === 0) break
    const written = await waitUntil(clock, attempt, limit, ledger.pageEvents(claim, runs), unavailable)
    if ('status' in written) return written
    unwritten = without(unwritten, written)
  }
  return unwritten.length > 0
}

async function hasNewCancel(
  { outbox, clock }: AttemptDependencies,
  attempt: Attempt,
  cancels: readonly Cancel[],
): Promise<boolean | LedgerUnavailable> {
  if (cancels.length === 0 || outbox?.scheduledSince === undefined) return false

  const reading = outbox.scheduledSince(cancels).catch(unavailable)
  const times = await waitUntil(clock, attempt, limitAfterStart(clock, attempt), reading, unavailable)
  if ('status' in times) return times

  // A canceled key stays canceled. A timer can be set again, so it counts only if it is older than the handled event.
  const eventTime = Date.parse(attempt.arrival.event?.time ?? '')
  return cancels.some((cancel, n) => {
    const since = times[n]
    return since !== undefined && (!('timer' in cancel) || since < eventTime)
  })
}

/**
 * Sends the items with a last action that always fails, so that DynamoDB evaluates their conditions, and writes nothing.
 * Returns undefined if they all hold.
 */
async function tryConditions(
  { ledger, outbox }: AttemptDependencies,
  { claim }: Attempt,
  items: readonly ClientWrite[],
  send: SendCommit,
): Promise<CommitOutcome | undefined> {
  if (!items.some(hasCondition)) return undefined

  const failing = ledger.completion({ ...claim, token: `not ${claim.token}` })
  const last = (outbox ?? ledger.committer).kind === 'client' ? marshalAction(failing) : (failing as ClientWrite)
  const outcome = await send({ writes: [...items, last], events: [], onExisting: 'commit' })
  return outcome.status === 'condition-failed' && outcome.index === items.length ? undefined : outcome
}

const hasCondition = (item: ClientWrite): boolean =>
  Object.values(item ?? {}).some((action) => action?.ConditionExpression !== undefined)

function without(drafts: readonly Draft[], written: readonly WrittenEvent[]): readonly Draft[] {
  const names = ['source', 'type', 'key'] as const
  return drafts.filter(
    (draft) =>
      !written.some((one) => one.due === timeOf(draft) && names.every((name) => draft.event[name] === one[name])),
  )
}

/** Yields the numbers of all runs that may have committed a page, beginning with the number of the current page. */
function* pageBatches({ row }: Claim): Generator<readonly number[]> {
  const { runs = 0, count = 0 } = row?.paged ?? {}
  const start = cursorOf(row) === undefined ? 0 : count
  for (let read = 0; read < runs;) {
    const length = Math.min(runs - read, read === 0 ? PAGES_PER_READ.first : PAGES_PER_READ.later)
    yield Array.from({ length }, (_, n) => ((start + read + n) % runs) + 1)
    read += length
  }
}

const changesItems = (items: readonly ClientWrite[]): boolean =>
  items.some((item) => item?.ConditionCheck === undefined)

/** Whether the handler says `eventsAgain: false`, and so wants only its items. */
const isDeclared = ({ job }: Attempt): boolean => job.kind === 'run' && job.eventsAgain === false

/** Logs what such a commit has withheld, without keys or data. It warns once of what {@link checkWithheld} may miss. */
export function logWithheld(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  items: readonly ClientWrite[],
  { events = [], cancels = [] }: CommitOptions,
): void {
  if (events.length + cancels.length === 0) return

  const counts = { events: events.length, cancels: cancels.length }
  attempt.logger.info(WITHHELD, counts)
  if (isDeclared(attempt) || (cancels.length === 0 && changesItems(items))) return
  warnOnce(dependencies, attempt, MAY_MISS, { ...counts, types: typesOf(events) })
}

function typesOf(events: readonly unknown[]): string[] {
  const types = events.map((event) => propertyOf(event, 'type')).filter(isText)
  return [...new Set(types.map((type) => type.slice(0, 128)))].slice(0, MAX_LOGGED_TYPES)
}
