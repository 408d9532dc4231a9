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
 * docs/internals/ledger.md lists the rules.
 */

/** An older early claim is confirmed before its handler starts, because an operator may have closed its row. In ms. */
const TRUSTED_MS = 250
/** How long a withdrawal is retried, in ms. If it fails, the claim ends with its lease, as after a crash. */
const WITHDRAW_MS = 5000

/** The early claims of one group in one batch. At most one is open at a time. */
export type EarlyClaims = {
  /** Call it right before a job starts. `outcomes`: those of the message's jobs so far. */
  readonly hooksFor: (received: Received, job: Job, outcomes: ReadonlyMap<string, JobOutcome>) => Received['earlyHooks']
  /** Withdraws the claim that was not used, if there is one. Await it before the messages go back to the queue. */
  readonly withdraw: () => Promise<void>
}

type Step = { readonly message: Message; readonly job: Job }

type OpenClaim = {
  readonly step: Step
  readonly task: Task
  readonly sentAt: number
  readonly responses: Promise<[ClaimOutcome | undefined, Tombstone]>
}

/** Undefined if the ledger does not allow early claims. `lost`: the messages that this process must not handle. */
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
    // Without a response, the row may be claimed. So it still has to be withdrawn.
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
        // A message that stays in the queue stops its group.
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

/** Only a new row can be claimed early. For a message that probably has a row, the write would be wasted. */
function isProbablyNew(next: Message, current: Message): boolean {
  // The claim of a duplicate would also conflict with the transaction that finishes the same row.
  const isDuplicate = next !== current && next.id === current.id
  // An event with a hashed id may have its row under another key.
  const hasHashedId = next.content.ok && next.content.event.life !== undefined
  return next.receiveCount === 1 && next.rerun === undefined && !isDuplicate && !hasHashedId
}

/** Whether the handler of a step is expected to start as soon as the current one has finished. */
function canStart(dependencies: ConsumerDependencies, received: Received, { message, job }: Step): boolean {
  if (job.kind !== 'run' || job.holds || received.alone || isExpiring(dependencies, message)) return false
  return dependencies.ledger.pauses.until(job.name) === 0 && hasTimeFor(received, job)
}

/** Returns the responses of an early claim, once it is known to hold. Undefined if this process does not own the row. */
async function confirm({ ledger, clock }: ConsumerDependencies, open: OpenClaim): Promise<EarlyClaim | undefined> {
  const [outcome, tombstone] = await open.responses
  const claim = claimIn(outcome)
  const isTrusted = outcome?.status === 'claimed' && clock.now() - open.sentAt <= TRUSTED_MS
  if (claim === undefined || isTrusted) return outcome && { outcome, tombstone }
  const renewed = await ledger.renew(claim, claim.lease)
  if (renewed.status === 'stale') return undefined
  return { outcome: renewed.status === 'written' ? { status: 'claimed', claim } : renewed }
}

/** The claim that was written, or may have been. */
function claimIn(outcome: ClaimOutcome | undefined): Claim | undefined {
  return outcome?.status === 'claimed' || outcome?.status === 'unavailable' ? outcome.claim : undefined
}
