import { MANY_RECEIVES } from '../base/backoff.ts'
import { earlyDeadLetterJob, type Job } from '../handler/task/jobs.ts'
import { isEarlyDeadLetterJob } from '../handler/task/task.ts'
import { limitBeforeStart, readInTime, waitUntil } from '../handler/timeout/request-limit.ts'
import { CONTENDED_MS } from '../ledger/claim/decide-claim.ts'
import type { PlaceInHold } from '../ledger/dead-letters/find-hold.ts'
import type { HoldReader } from '../ledger/dead-letters/hold-reader.ts'
import type { Hold } from '../ledger/format/items.ts'
import { hasSecondPosition, isDone, stateOf } from '../ledger/format/state.ts'
import type { HeldSlot, Slot } from '../ledger/store/hold-pages.ts'
import { unavailable } from '../ledger/store/unavailable.ts'
import { canStartNext, createEarlyClaim, type EarlyClaimKeeper } from './early-claim.ts'
import { handOver } from './hold-messages.ts'
import { type Cleanup, createCleanup } from './release-cleanup.ts'
import { beginWalk, type Parked, type Step, type Walk } from './release-rules.ts'
import { isExpiring, jobBeforeExpiry } from './retention.ts'
import {
  type ConsumerDependencies,
  hasTimeFor,
  type JobOutcome,
  type MessageContext,
  runJob,
  taskOf,
  yieldToOthers,
} from './run-job.ts'

/*
 * Runs the parked events of a hold in order. `release-rules.ts` says what happens at each position. As in a healthy
 * group, only the request that completes a run comes between two runs:
 *
 *     read page ── claim 1 ── run 1 ── complete 1 ── run 2 ── complete 2 ── run 3 ── complete 3 ── clean up
 *                                      claim 2                claim 3
 *                                      read the next page     clean up the last page
 *
 * The pages may be outdated. After a surprise, the release cleans up, and starts over with the current hold.
 */

export type Blocked = { readonly status: 'blocked'; readonly hold: Hold; readonly blocker: HeldSlot }

/** How a walk ends: at the tail or behind a blocker (`walked`), by starting over, or with the outcome of the message. */
type End = typeof WALKED | typeof OUTDATED | JobOutcome

/** One walk of a release. `job` is that of the message in flight. */
type Release = {
  readonly dependencies: ConsumerDependencies
  readonly received: MessageContext
  readonly job: Job
  readonly walk: Walk
  readonly cleanup: Cleanup
  readonly early: EarlyClaimKeeper
  /** True if the cleanup must confirm a passed position before the next event may run. */
  mustConfirm: boolean
  /** True once an event has been finished, or has become a dead letter. */
  hasRun: boolean
  /** True once the pages that were read are known to be outdated. */
  hasChangedRows: boolean
}

const DONE = { status: 'done' } as const
const WALKED = { status: 'walked' } as const
const OUTDATED = { status: 'outdated' } as const

/** How often a release starts over without progress, before its message goes back to the queue. */
const MAX_VAIN_WALKS = 5
/** How long a wait may take that begins around the deadline. It is enough to read a page from a healthy ledger. */
const LEAST_READ_MS = 250

/** Rejects if the ledger is unavailable. */
export async function release(
  dependencies: ConsumerDependencies,
  reader: HoldReader,
  received: MessageContext,
  job: Job,
  place: PlaceInHold,
): Promise<JobOutcome | Blocked> {
  const { ledger, clock } = dependencies
  const onAdvance = (): void => {
    received.groupState.hasProgressed = true
  }

  let { hold } = place
  for (let vain = 0; vain < MAX_VAIN_WALKS;) {
    const state: Release = {
      dependencies,
      received,
      job,
      walk: beginWalk(dependencies, reader, received.message, { ...place, hold }),
      cleanup: createCleanup(ledger.letters, hold, onAdvance),
      early: createEarlyClaim(dependencies),
      mustConfirm: false,
      hasRun: false,
      hasChangedRows: false,
    }
    const end = await takeSteps(state).finally(() => {
      if (state.hasChangedRows) reader.clear(hold)
      return state.early.withdraw()
    })
    const outcome = await endWalk(state, end)
    if (outcome.status !== 'outdated') return outcome

    reader.clear(hold)
    const current = await ledger.letters.reread(hold)
    vain = state.hasRun || current.head > hold.head ? 0 : vain + 1
    hold = current
  }
  return { status: 'retry', due: clock.now() + CONTENDED_MS }
}

async function takeSteps(state: Release): Promise<End> {
  for (;;) {
    const step = await inTime(state, state.walk.next())
    if (step === undefined) return WALKED
    if (step === 'too-late') return yieldToOthers(state.dependencies, state.received)

    const end = state.cleanup.hasStopped() ? OUTDATED : await takeStep(state, step)
    if (end !== undefined) return end
  }
}

/**
 * A throttled ledger can take seconds to return a page, a few keys at a time. Once an event has run, the release does
 * not wait for that beyond its deadline. Until then it must, or a slow ledger would keep it from ever making progress.
 */
function inTime<Answer>(state: Release, request: Promise<Answer>): Promise<Answer | 'too-late'> {
  const { dependencies, received, job, hasRun } = state
  if (!hasRun || isEarlyDeadLetterJob(jobBeforeExpiry(dependencies, received, job))) return request

  const { clock } = dependencies
  const task = { time: received.invocation }
  const limit = Math.max(limitBeforeStart(task), clock.now() + LEAST_READ_MS)
  return waitUntil<Answer | 'too-late'>(clock, task, limit, request, () => 'too-late')
}

/** Returns undefined if the walk goes on. */
async function takeStep(state: Release, step: Step): Promise<End | undefined> {
  const { dependencies, received, cleanup } = state
  const own = jobBeforeExpiry(dependencies, received, state.job)
  if (step.status === 'run') return runStep(state, own, step)

  if (step.status === 'pass') {
    state.hasChangedRows ||= step.slot.letter !== undefined
    state.mustConfirm ||= !hasEndedForGood(step.slot)
    await inTime(state, cleanup.add(step.slot))
    // Start at once, because a short invocation may have no time for it at its end.
    cleanup.start()
    if (waitsAgain(step.slot)) return OUTDATED
  }

  const isOverdue = dependencies.clock.now() >= received.invocation.deadline && !isEarlyDeadLetterJob(own)
  return isOverdue && step.status !== 'block' ? yieldToOthers(dependencies, received) : undefined
}

/**
 * Whether nothing can bring an event back to this position. `redrive --as` gives a position to another name, and a read
 * in between sees it as left. Only the hold's token reveals that.
 */
function hasEndedForGood({ row }: Slot): boolean {
  return isDone(row) && stateOf(row) !== 'moved'
}

/** Whether the cleanup parks this event again at its second position, which the pages then show wrongly. */
function waitsAgain({ row, letter }: Slot): boolean {
  return letter !== undefined && hasSecondPosition(row)
}

/**
 * `own` is the job of the message in flight. If SQS is about to remove that message, the job is to dead-letter its
 * event without calling the handler. In that case, the parked event is dead-lettered instead, unless a new message
 * takes over.
 */
async function runStep(state: Release, own: Job, parked: Parked): Promise<End | undefined> {
  const { dependencies, received, cleanup } = state
  const { slot, row, message } = parked
  const job = isEarlyDeadLetterJob(own) ? earlyDeadLetterJob(parked.job, own.reason ?? '') : parked.job
  // Delays grow with the receive count, so a parked event would pay for the receives of all events before it.
  const isWorn = !state.hasRun && received.message.receiveCount >= MANY_RECEIVES
  const needsNewMessage = isWorn || isEarlyDeadLetterJob(own) || isExpiring(dependencies, received.message)

  if (state.mustConfirm || needsNewMessage) {
    const hold = await inTime(state, cleanup.flush())
    if (hold === 'too-late') return yieldToOthers(dependencies, received)
    if (hold === undefined) return OUTDATED
    if (needsNewMessage && (await handOver(dependencies, received.message, hold, row, message))) return DONE
    state.mustConfirm = false
  }
  if (!hasTimeFor(received, job)) return yieldToOthers(dependencies, received)

  state.hasChangedRows = true
  const earlyHooks = hooksFor(state, parked)
  const outcome = await runJob(dependencies, { ...received, message, parked: row, earlyHooks }, job)
  if (outcome.status === 'retry') {
    // Nothing defers a parked row, unless an operator or another process has changed it since the page was read.
    const isSurprise = outcome.because === 'row' && stateOf(row) === 'parked'
    return isSurprise && (await dependencies.ledger.letters.hasChanged(slot)) ? OUTDATED : outcome
  }

  state.hasRun = true
  if (outcome.status === 'dead') return OUTDATED
  state.mustConfirm = outcome.status !== 'handled'
  await inTime(state, cleanup.add(slot))
  return waitsAgain(slot) ? OUTDATED : undefined
}

/** Lets a run claim the next parked event while it stores its own result. Looking for that event also reads ahead. */
function hooksFor({ dependencies, received, walk, early }: Release, { slot }: Parked): MessageContext['earlyHooks'] {
  const begun = dependencies.clock.now()
  let next: Parked | undefined
  const keep = (parked: Parked | undefined): void => {
    next = parked
  }
  // If this read fails, the next step repeats it. An event that is retried in isolation must be the only one in use.
  if (!waitsAgain(slot) && !received.alone) walk.peek().then(keep, () => {})

  const onFinishing = (): void => {
    // Only a row that has yet to run can be put back as it was.
    if (next === undefined || stateOf(next.row) !== 'parked') return
    received.invocation.noteRun(dependencies.clock.now() - begun)
    const context = { ...received, message: next.message, parked: next.row }
    if (canStartNext(dependencies, context, next.job)) early.send(next.slot, taskOf(context, next.job))
  }
  return { onFinishing, takeEarlyClaim: () => early.take(slot) }
}

/** Cleans up, and confirms what the walk has found. */
async function endWalk(state: Release, end: End): Promise<JobOutcome | Blocked | typeof OUTDATED> {
  const { dependencies, received, walk } = state
  // The message stays in the queue, so its next delivery can do the cleanup.
  if (end.status === 'retry') {
    await readInTime(dependencies.clock, { time: received.invocation }, saveProgress(state).catch(unavailable))
    return end
  }

  const hold = await inTime(state, saveProgress(state))
  if (hold === 'too-late') return yieldToOthers(dependencies, received)
  if (end.status !== 'walked') return end
  if (hold === undefined) return OUTDATED

  // An operator who removes the blocker then wakes the events that are parked by that time. So one of the two sides
  // sees the other, provided that this read follows the write that has parked the message.
  const blocker = walk.blocker()
  if (blocker === undefined) return DONE
  return (await dependencies.ledger.letters.hasChanged(blocker)) ? OUTDATED : { status: 'blocked', hold, blocker }
}

async function saveProgress({ dependencies, received, walk, cleanup }: Release): Promise<Hold | undefined> {
  const hold = await cleanup.flush()
  const bookmark = walk.newBookmark()
  if (hold !== undefined && bookmark !== undefined)
    await dependencies.ledger.letters.writeBookmark(hold, received.message.queueArn, bookmark)
  return hold
}
