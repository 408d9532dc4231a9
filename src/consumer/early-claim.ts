import { type Job, planJobs } from '../handler/jobs.ts'
import { reportUnavailable, retryUntilDeadline } from '../handler/ledger-writes.ts'
import { claimRequest, type EarlyClaim, type Task, type Tombstone } from '../handler/task.ts'
import { readTombstoneBeforeRun } from '../handler/tombstone.ts'
import type { Claim } from '../ledger/decide-claim.ts'
import { earlyClaimWritesOf } from '../ledger/dynamo-ledger.ts'
import type { ClaimOutcome } from '../ledger/ledger.ts'
import type { Message } from './message.ts'
import { isExpiring } from './retention.ts'
import { type ConsumerDependencies, hasTimeFor, type JobOutcome, type Received, taskOf } from './run-job.ts'

/*
 * The jobs of a group run sequentially, and each would wait for two round trips to the ledger: its claim and its
 * completion. An early claim saves one round trip. The consumer claims the next job in the request that completes the
 * current job, or concurrently with the current job's `ctx.commit`.
 *
 *     claim 1 ── run 1 ── complete 1 ── run 2 ── complete 2 ── run 3 ── complete 3
 *                         claim 2                claim 3
 *
 * Only the claim happens earlier. A handler still starts only after the previous job's result is confirmed.
 * docs/internals/early-claims.md lists the rules.
 */

/**
 * How long a claim that was made in advance can be used without rechecking it, in ms. After that, the consumer renews
 * the claim before it starts the handler, because an operator may have discarded the event in the meantime.
 */
const TRUSTED_MS = 250
/**
 * How long the consumer retries releasing a claim that it made in advance but did not use, in ms. If that fails, the
 * event stays locked until the claim's lease expires.
 */
const WITHDRAW_MS = 5000

/**
 * Claims the ledger row for a message group's next handler while the current handler finishes, which saves a DynamoDB
 * round trip. At most one such early claim is outstanding per group.
 */
export type EarlyClaims = {
  /**
   * Returns the callbacks with which a job takes over the claim that was made for it, and claims the next job. Call it
   * right before the job starts. `outcomes` contains the results of this message's earlier jobs.
   */
  readonly hooksFor: (received: Received, job: Job, outcomes: ReadonlyMap<string, JobOutcome>) => Received['earlyHooks']
  /**
   * Releases the claim that was made in advance, if its handler never started. Await this before returning the messages
   * to SQS, or their next delivery could find the event still locked.
   */
  readonly withdraw: () => Promise<void>
}

type Step = { readonly message: Message; readonly job: Job }

type OpenClaim = {
  readonly step: Step
  readonly task: Task
  readonly sentAt: number
  readonly responses: Promise<[ClaimOutcome | undefined, Tombstone]>
}

/**
 * Creates the tracker that claims each handler's ledger row in advance, for one message group of a batch. It claims
 * nothing from the first `lost` message on, because this process no longer owns that message. Returns undefined if the
 * ledger does not support early claims.
 */
export function createEarlyClaims(
  dependencies: ConsumerDependencies,
  group: readonly Message[],
  lost: ReadonlySet<Message>,
): EarlyClaims | undefined {
  const { ledger, clock, registry } = dependencies
  const writes = earlyClaimWritesOf(ledger)
  if (writes === undefined) return undefined
  const firstLost = group.findIndex((message) => lost.has(message))
  const steps = group
    .slice(0, firstLost === -1 ? undefined : firstLost)
    .flatMap((message) => planJobs(message, registry).map((job): Step => ({ message, job })))
  let open: OpenClaim | undefined

  const send = (received: Received, step: Step): OpenClaim => {
    const task = taskOf({ ...received, message: step.message }, step.job)
    const claiming = writes.claimNew(claimRequest(task))
    const responses = Promise.all([claiming, readTombstoneBeforeRun(dependencies, task, step.message.id)])
    return { step, task, sentAt: clock.now(), responses }
  }

  const take = async (step: Step | undefined): Promise<EarlyClaim | undefined> => {
    if (open === undefined || open.step !== step) return undefined
    const early = await confirm(dependencies, open)
    // The job now owns the claim, so stop tracking it. But if DynamoDB did not respond, the handler will not run
    // although the write may have succeeded. Keep `open` in that case, so that `withdraw` releases the claim.
    if (early?.outcome.status !== 'unavailable') open = undefined
    return early
  }

  return {
    hooksFor: (received, { name }, outcomes) => {
      const index = steps.findIndex(({ message, job }) => message === received.message && job.name === name)
      const next = steps[index + 1]
      const begun = clock.now()
      const onFinishing = (): void => {
        if (open !== undefined || next === undefined) return
        // Do not claim the next job if an earlier handler of this message needs a retry. The message then stays in the
        // queue, and blocks the rest of its FIFO group.
        if ([...outcomes.values()].some(({ status }) => status === 'retry')) return
        received.invocation.noteRun(clock.now() - begun)
        if (isProbablyNew(next.message, received.message) && canStart(dependencies, received, next))
          open = send(received, next)
      }
      return { onFinishing, takeEarlyClaim: () => take(steps[index]) }
    },
    withdraw: async () => {
      if (open === undefined) return
      const [outcome] = await open.responses
      const claim = claimIn(outcome)
      if (claim === undefined) return
      const until = Math.min(open.task.time.deadline, clock.now() + WITHDRAW_MS)
      const written = await retryUntilDeadline(dependencies, until, () => writes.withdraw(claim))
      if (written.status === 'unavailable')
        reportUnavailable(dependencies, written, { eventId: claim.id, handler: claim.name })
    },
  }
}

/**
 * Returns true if the `next` message probably has no ledger row yet. Claiming in advance only works by inserting a new
 * row, so the write would be wasted on a redelivery, redrive or duplicate.
 */
function isProbablyNew(next: Message, current: Message): boolean {
  // Two messages with the same event id share their ledger rows. Claiming a row for the second message could conflict
  // with the transaction that is completing it for the first.
  const isDuplicate = next !== current && next.id === current.id
  // `life` is set if the event's id is a hash. Such an event may already have a ledger row under a different key, which
  // inserting a new row would not detect.
  const hasHashedId = next.content.ok && next.content.event.life !== undefined
  return next.receiveCount === 1 && next.rerun === undefined && !isDuplicate && !hasHashedId
}

/** Whether the handler of a step is expected to start as soon as the current one has finished. */
function canStart(dependencies: ConsumerDependencies, received: Received, { message, job }: Step): boolean {
  if (job.kind !== 'run' || job.holds || received.alone || isExpiring(dependencies, message)) return false
  return dependencies.ledger.pauses.until(job.name) === 0 && hasTimeFor(received, job)
}

/**
 * Waits for a claim that was sent in advance, and checks that this process still owns the ledger row. A claim that is
 * older than `TRUSTED_MS`, or whose response was lost, is confirmed by renewing it. Returns undefined if this process
 * does not own the row.
 */
async function confirm({ ledger, clock }: ConsumerDependencies, open: OpenClaim): Promise<EarlyClaim | undefined> {
  const [outcome, tombstone] = await open.responses
  const claim = claimIn(outcome)
  const isTrusted = outcome?.status === 'claimed' && clock.now() - open.sentAt <= TRUSTED_MS
  if (claim === undefined || isTrusted) return outcome && { outcome, tombstone }
  const renewed = await ledger.renew(claim, claim.lease)
  if (renewed.status === 'stale') return undefined
  return { outcome: renewed.status === 'written' ? { status: 'claimed', claim } : renewed }
}

/** Returns the claim if its write succeeded, or may have succeeded because DynamoDB did not respond (`unavailable`). */
function claimIn(outcome: ClaimOutcome | undefined): Claim | undefined {
  return outcome?.status === 'claimed' || outcome?.status === 'unavailable' ? outcome.claim : undefined
}
