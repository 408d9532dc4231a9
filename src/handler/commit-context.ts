import { nextTurn } from '../base/clock.ts'
import { type ErrorDetails, errorName, isOutboxError, memberOf, OutboxError } from '../base/errors.ts'
import { alsoAsList } from '../base/hidden-members.ts'
import { checkOptions, given } from '../base/options.ts'
import type { Logger } from '../base/telemetry.ts'
import { causedBy } from '../event/cause.ts'
import type { Event, NewEvent } from '../event/event.ts'
import { checkCancel } from '../event/validate.ts'
import type { Claim } from '../ledger/decide-claim.ts'
import { parseDetails, type Written } from '../ledger/ledger-row.ts'
import { committedBy, wasHandled } from '../ledger/state.ts'
import type { CommitOutcome, CommitRequest, CommitResult } from '../outbox/commit.ts'
import type { ClientWrite, InternalWrite } from '../outbox/item-forms.ts'
import { snapshot, snapshotCancels, snapshotEvent } from '../outbox/snapshot.ts'
import { warnDropped } from './dropped-times.ts'
import type { Commit } from './handler.ts'
import { cursorText } from './pages.ts'
import type { Attempt, AttemptDependencies } from './task.ts'
import type { TimeLimit } from './time-limit.ts'

/** How the commits of a handler have ended. */
export type CommitState =
  /** There was no commit, or only commits whose own condition failed. The result of the handler decides. */
  | { readonly status: 'open' }
  /** The commit was written, and the event is done. Nothing that the handler does now can change that. */
  | { readonly status: 'committed' }
  /** A page was written, and more follow. That is just as final. */
  | { readonly status: 'paged' }
  /**
   * A conflict, throttling, an outage, a lost claim or an unknown outcome. The handler is not the cause, so no attempt
   * is used up.
   */
  | { readonly status: 'undecided'; readonly error: OutboxError }
  /** The request itself was wrong. This is a failure, even if the handler ignores the error and returns. */
  | { readonly status: 'refused'; readonly error: unknown }

type CommitContext = {
  readonly commit: Commit
  /**
   * Returns how the commits have ended. Waits for a commit that is still running, because the handler may not have
   * awaited it.
   *
   * No other commit can start after this call. The event may be done by then, so a late commit would be refused. That
   * would look like a commit that was written.
   */
  readonly end: () => Promise<CommitState>
  /** The commit that is in flight. It never rejects. */
  readonly running: () => Promise<unknown> | undefined
  /** Whether a commit has named a next page, even one that was not written. */
  readonly hadNext: () => boolean
}

/** The result of one call of `commit`. It knows whether the handler has asked for it: `await` calls `then`. */
class Answer extends Promise<CommitResult> {
  static override readonly [Symbol.species] = Promise
  isAwaited = false
  failure: { readonly error: unknown } | undefined

  static of(result: Promise<CommitResult>): Answer {
    const answer = new Answer((resolve) => resolve(result))
    result.catch((error) => {
      answer.failure = { error }
    })
    // If the handler does not await it, a rejection must not end the process.
    answer.catch(() => {})
    answer.isAwaited = false
    return answer
  }

  // biome-ignore lint/suspicious/noThenProperty: this is a promise
  override then: Promise<CommitResult>['then'] = (onResult, onError) => {
    this.isAwaited = true
    return super.then(onResult, onError)
  }
}

/** Creates the `commit` function for one run of a handler, and remembers how its commits ended. */
export function createCommitContext(
  dependencies: AttemptDependencies,
  attempt: Attempt,
  limit?: TimeLimit,
): CommitContext {
  const { ledger, outbox, report } = dependencies
  const { claim, logger } = attempt
  const skipsEvents = wasHandled(claim.row) && !attempt.arrival.eventsAgain
  const answers: Answer[] = []
  const unanswered: Unanswered[] = []
  let state: CommitState = { status: 'open' }
  let running: Promise<unknown> | undefined
  let ended = false
  let hadNext = false

  const unnoticed = (): Answer['failure'] => answers.find(({ isAwaited, failure }) => failure && !isAwaited)?.failure

  /** A commit finishes the event. So it is not sent if the writes of another one were lost without notice. */
  const checkOthers = async (): Promise<void> => {
    await Promise.resolve()
    if (answers.length > 1) await nextTurn()
    const lost = unnoticed()
    if (lost !== undefined) throw lost.error
  }

  const committed = (items: readonly ClientWrite[], options: CommitOptions, outcome: CommitOutcome): CommitResult => {
    const { events = [], cancels = [] } = skipsEvents ? {} : options
    report?.({ id: claim.id, handler: claim.name, committed: { items, events, cancels } })
    if (skipsEvents) return skipped(logger, options)
    const { status: _, ...result } =
      'events' in outcome ? outcome : { status: 'committed', ...applied(unanswered, outcome) }
    warnDropped(logger, events, result)
    return result
  }

  const run: Commit = async (items, options = {}) => {
    // After the first `await`, the stack no longer has the line of the handler.
    const caller = new Error()
    let outcome: CommitOutcome
    let cursor: string | undefined
    try {
      checkOptions('commit', options, OPTIONS)
      cursor = cursorText(options.next, claim)
      hadNext ||= cursor !== undefined
      const request = planRequest(dependencies, attempt, items, skipsEvents ? {} : options, cursor)
      await checkOthers()
      const deadline = limit?.end ?? attempt.time.deadline
      outcome = await (outbox ?? ledger.committer).commit({ ...request, deadline })
    } catch (error) {
      state = { status: 'refused', error }
      throw withStackOf(caller, error)
    }
    if ('ifApplied' in outcome) unanswered.push({ result: outcome.ifApplied, cursor })
    const written = writtenBy(outcome, claim, cursor)
    if (written !== undefined) {
      state = { status: written === 'page' ? 'paged' : 'committed' }
      return alsoAsList(committed(items, options, outcome))
    }
    const error = commitError(outcome, items)
    // If only its own condition failed, the handler decides what to do.
    if (outcome.status === 'conflict') state = { status: 'refused', error }
    else if (outcome.status !== 'condition-failed') state = { status: 'undecided', error }
    throw error
  }

  const misuse = (): string | undefined => {
    if (ended) return 'commit was called after its handler had ended; await all work inside the handler'
    if (state.status === 'committed' || state.status === 'paged')
      return 'commit was called again after it had succeeded; a handler can commit only once'
    return running && 'commit was called while another one is running; await the first one'
  }

  const start: Commit = (items, options) => {
    const timeout = limit?.reached()
    if (timeout !== undefined) return Promise.reject(timeout)
    const rule = misuse()
    if (rule !== undefined) {
      // This does not change the state, because it says nothing about the other commit.
      logger.error('the items and events of a ctx.commit were not written', { reason: rule })
      return Promise.reject(new OutboxError('INVALID_USE', `${rule}.`))
    }
    state = { status: 'open' }
    const result = run(items, options)
    running = result.then(
      () => (running = undefined),
      () => (running = undefined),
    )
    return result
  }

  return {
    commit: (items, options) => {
      const answer = Answer.of(start(items, options))
      answers.push(answer)
      return answer
    },
    running: () => running,
    hadNext: () => hadNext,
    end: async () => {
      ended = true
      // The handler cannot have seen how a commit ends that is still running.
      const unfinished = answers.filter(({ failure }) => failure === undefined)
      await running
      const lost = unnoticed() ?? unfinished.find(({ failure }) => failure)?.failure
      if (state.status !== 'open' || lost === undefined || lost.error === limit?.signal.reason) return state
      const message =
        'ctx.commit failed, and the handler did not await it. Nothing was written. Use `await ctx.commit(…)`.'
      logger.error(message, {})
      return { status: 'refused', error: new OutboxError('INVALID_USE', message, { cause: lost.error }) }
    },
  }
}

type CommitOptions = NonNullable<Parameters<Commit>[1]>

const OPTIONS = { events: true, cancels: true, next: true } satisfies Record<keyof CommitOptions, true>

/** A commit without an answer, and its result in case it was written. */
type Unanswered = { readonly result: CommitResult; readonly cursor: string | undefined }

function withStackOf(caller: Error, error: unknown): unknown {
  if (isOutboxError(error)) error.stack = caller.stack?.replace(/^.*/, () => String(error)) ?? ''
  return error
}

function planRequest(
  { ledger, outbox }: AttemptDependencies,
  { claim, logger, arrival: { event, receiveCount: receives = 1 } }: Attempt,
  writes: readonly ClientWrite[],
  { events = [], cancels = [] }: CommitOptions,
  cursor: string | undefined,
): CommitRequest {
  if (outbox === undefined && events.length + cancels.length > 0) {
    const message = 'commit needs an outbox for events and cancels. Give the consumer one: `outbox: createOutbox()`.'
    throw new OutboxError('INVALID_USE', message)
  }
  const guards = (written?: Written): readonly InternalWrite[] => {
    if (cursor === undefined) return [ledger.completion(claim, written?.events, written?.lastDeliverAt)]
    if (ledger.nextPage === undefined) throw new OutboxError('INVALID_USE', '`next` needs a ledger of createLedger.')
    return ledger.nextPage(claim, { cursor, receives }, written)
  }
  // The request is sent a moment later, and the handler may go on changing its objects.
  const request = {
    writes: snapshot(writes),
    guards: guards(),
    events: Array.isArray(events) ? [...events] : events,
    cancels: snapshotCancels(cancels),
    onExisting: 'commit',
  } as const
  if (!Array.isArray(events) || events.length === 0) return request
  const handled = { id: claim.id, headers: event?.headers ?? {} }
  return {
    ...request,
    events: events.map((one) => followUp(handled, one, logger)),
    ...(event?.timer === undefined ? {} : { handled: event }),
    guardsFor: (events, lastDeliverAt) => guards({ events, lastDeliverAt }),
  }
}

function followUp(handled: Pick<Event, 'id' | 'headers'>, event: NewEvent, logger: Logger): NewEvent {
  const dropped: string[] = []
  const copy = snapshotEvent(event)
  // Only names that look like code are logged. Others could be data.
  const caused = causedBy(handled, copy, (name) => dropped.push(/^[\w-]{1,40}$/.test(name) ? name : '…'))
  if (dropped.length > 0)
    logger.warn('copied headers are left out, because a new event cannot have them', { headers: dropped.slice(0, 10) })
  // Headers of another program may have been the reason why the event could not be copied.
  return copy === event ? snapshotEvent(caused) : caused
}

/** Returns the result for the events that a replay has left out. */
function skipped(logger: Logger, { events = [], cancels = [] }: CommitOptions): CommitResult {
  const message = 'the handler has finished this event before, so its events and cancels are not written again'
  if (events.length + cancels.length > 0) logger.info(message, { events: events.length, cancels: cancels.length })
  const result = { events: events.map(() => ({ inserted: false, state: 'skipped' }) as const), tooLate: [] }
  if (cancels.length === 0) return result
  return { ...result, cancels: cancels.map((one, n) => ({ ...checkCancel(one, `cancels[${n}]`), status: 'skipped' })) }
}

/**
 * The transaction needs our claim. If the row is already done with our own token, an earlier try of the same commit was
 * written, and its answer was lost. The row also says whether that was a page or the end:
 *
 *     us ── items + done if t1, running ──▶ written, but the answer is lost
 *     us ── items + done if t1, running ──▶ refused: the row is done with t1, so the first try was written
 */
function writtenBy(outcome: CommitOutcome, claim: Claim, cursor: string | undefined): 'end' | 'page' | undefined {
  if (outcome.status === 'guard-failed') return committedBy(outcome.item, claim)
  if (outcome.status !== 'committed') return undefined
  return cursor === undefined ? 'end' : 'page'
}

/** Of the commits without an answer, finds the one whose cursor or events the ledger row has. A committer of your own has none. */
function applied(unanswered: readonly Unanswered[], outcome: CommitOutcome): CommitResult {
  const { wrote = [], cursor } = parseDetails((outcome.status === 'guard-failed' && outcome.item) || {})
  const isInRow = ({ events }: CommitResult): boolean =>
    events.every(({ id, inserted }) => !inserted || wrote.some((one) => one.id === id))
  const found = unanswered.find((one) => one.cursor === cursor && (cursor !== undefined || isInRow(one.result)))
  return found?.result ?? { events: [], tooLate: [] }
}

/** Returns the error for the handler. From its code, the handler can tell whether its own condition failed. */
function commitError(outcome: CommitOutcome, items: readonly ClientWrite[]): OutboxError {
  switch (outcome.status) {
    case 'condition-failed': {
      const { index, item, cause } = outcome
      const details = item === undefined ? { index } : { index, item }
      return new OutboxError('CONDITION_FAILED', `The condition of items[${index}] failed. Nothing was written.`, {
        details,
        cause,
      })
    }
    case 'conflict':
      return new OutboxError('EVENT_CONFLICT', `Nothing was written. ${outcome.reason}.`)
    case 'guard-failed':
      return new OutboxError('CLAIM_LOST', 'Another process has taken over this event. Nothing was written.')
    case 'busy':
    case 'unavailable': {
      const { reason, cause } = outcome
      const code = outcome.status === 'busy' ? 'TRANSACTION_BUSY' : 'UNAVAILABLE'
      const message = `DynamoDB refused the commit (${reason}). Nothing was written. The event is retried later.`
      return new OutboxError(code, message, { details: troubleOf(reason, cause, items), cause })
    }
    default: {
      const cause = 'cause' in outcome ? outcome.cause : undefined
      const message = 'DynamoDB did not answer the commit. If it was not written, the event is retried later.'
      return new OutboxError('OUTCOME_UNKNOWN', message, { details: troubleOf(errorName(cause), cause, items), cause })
    }
  }
}

/**
 * Returns the reason, and the table that the error names. Most errors of DynamoDB name none. Then it returns the tables
 * of all items.
 */
function troubleOf(reason: string, cause: unknown, items: readonly ClientWrite[]): ErrorDetails {
  const message = memberOf(cause, 'message')
  const [, named] = (typeof message === 'string' && /:table\/([\w.-]+)/.exec(message)) || []
  const tables = new Set(items.flatMap((item) => Object.values(item).map((action) => action?.TableName)))
  return { reason, ...given({ table: named ?? ([...tables].join(', ') || undefined) }) }
}
