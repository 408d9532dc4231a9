import { jitter, yieldSeconds } from '../backoff.ts'
import type { ClaimRequest } from '../ledger/decide-claim.ts'
import { unavailable } from '../ledger/ledger.ts'
import { pagesOf } from '../pages.ts'
import { eachAtOnce } from '../pool.ts'
import { claimRequest, type Job } from './attempt/run-handler.ts'
import { deliver } from './delivery.ts'
import type { Invocation } from './invocation.ts'
import { planJobs } from './jobs.ts'
import type { Message } from './message.ts'
import type { ConsumerQueue, VisibilityOutcome } from './queue.ts'
import { dueBeforeExpiry } from './retention.ts'
import { type Delivery, type DeliveryDependencies, runOf } from './run-job.ts'

/**
 * How many groups run at the same time. A batch of a FIFO queue has at most ten. A batch of a standard queue can have
 * thousands.
 */
const MAX_CONCURRENT_GROUPS = 50
/** How long an invocation waits at its end for a queue that does not answer, in ms. */
const MAX_GIVING_BACK_MS = 30_000

/** A message that stays in the queue. */
type KeptMessage = {
  readonly message: Message
  /** When the queue should deliver it again, in ms since 1970. */
  readonly due: number
}

type Batch = Omit<Delivery, 'message' | 'turn'> & {
  readonly messages: readonly Message[]
  /** Messages that this process must not handle. The queue refused their receipt handle, or they have no id. */
  readonly lost: ReadonlySet<Message>
}

/**
 * Handles a batch. Returns the messages that have to stay in the queue. All others are finished.
 *
 * If a process has crashed, each of its messages may be the cause. Such a suspect runs alone: all other messages go
 * back to the queue first. If the process crashes again, this message was the cause, and no other message loses an
 * attempt.
 */
export async function runBatch(
  dependencies: DeliveryDependencies,
  messages: readonly Message[],
  invocation: Invocation,
): Promise<readonly Message[]> {
  const { queue, clock, ledger, registry } = dependencies
  const [lost] = await Promise.all([
    holdMessages(queue, messages, invocation.lease - clock.now()),
    ledger.pauses?.refresh(registry.handlers.map(({ name }) => `${registry.name}/${name}`)),
  ])
  const held = messages.filter((message) => !lost.has(message))
  const { suspect, looked } = await findSuspect(dependencies, held, invocation)
  if (suspect === undefined) return runMessages(dependencies, { messages, lost, invocation, alone: false, looked })
  // Earlier messages of the same group must be done before this one runs. Usually they are.
  const turn = messages.slice(0, messages.indexOf(suspect) + 1).filter(({ group }) => group === suspect.group)
  const others = messages.filter((message) => !turn.includes(message))
  const now = clock.now()
  const yielding = others
    .filter((message) => !lost.has(message))
    .map((message) => ({
      message,
      due: dueBeforeExpiry(dependencies, message, now + yieldSeconds(message.receiveCount) * 1000),
    }))
  // Try this only once. If SQS does not accept it, the messages come back when the leases of this invocation end.
  await giveBack(dependencies, yielding, now)
  const kept = await runMessages(dependencies, { messages: turn, lost, invocation, alone: true, looked })
  return [...others, ...kept]
}

/**
 * Looks for suspects among the messages that were delivered before. If there are several, the one that was received
 * most often runs, so that each gets its turn. `looked` says whether the ledger answered.
 */
async function findSuspect(
  { ledger, registry, logger }: DeliveryDependencies,
  messages: readonly Message[],
  invocation: Invocation,
): Promise<{ readonly suspect?: Message | undefined; readonly looked: boolean }> {
  const known = messages.filter(({ receiveCount }) => receiveCount > 1)
  const asked = known.flatMap((message) => planJobs(message, registry).map((job) => ({ message, job })))
  if (asked.length === 0) return { looked: true }
  const requestOf = async ({ message, job }: { message: Message; job: Job }): Promise<ClaimRequest> => {
    const own = claimRequest(runOf({ message, invocation, alone: false, turn: { progress: false, late: false } }, job))
    // In a held group, the message runs the event at the head.
    const held = job.holds ? await ledger.letters?.holdOf(own, message.groupId).then(ledger.letters.head) : undefined
    const parked = held?.row
    return parked === undefined ? own : { ...own, id: parked.id, round: parked.round, about: undefined, parked }
  }
  const decisions = await Promise.all(asked.map(requestOf)).then((requests) => ledger.look(requests), unavailable)
  if ('status' in decisions) {
    logger.warn('ledger unavailable', { reason: decisions.reason, table: ledger.tableName })
    return { looked: false }
  }
  let suspect: Message | undefined
  for (const [n, { message }] of asked.entries())
    if (decisions[n]?.status === 'suspect' && message.receiveCount > (suspect?.receiveCount ?? 0)) suspect = message
  return { suspect, looked: true }
}

/**
 * Handles groups at the same time, and the messages of each group one after the other. If a message is not finished, it
 * stays in the queue together with all later messages of its group.
 */
async function runMessages(dependencies: DeliveryDependencies, batch: Batch): Promise<readonly Message[]> {
  const { messages, lost, invocation } = batch
  const { clock, logger } = dependencies
  const kept: KeptMessage[] = []
  const groups = Map.groupBy(messages, ({ group }) => group).values()
  await eachAtOnce([...groups].entries(), MAX_CONCURRENT_GROUPS, async ([place, group]) => {
    const turn = { progress: false, late: place >= MAX_CONCURRENT_GROUPS }
    for (const [n, message] of group.entries()) {
      turn.progress ||= n > 0
      const due = lost.has(message) ? clock.now() : await deliver(dependencies, { ...batch, message, turn })
      if (due === undefined) continue
      const inTime = dueBeforeExpiry(dependencies, message, due)
      kept.push(...group.slice(n).map((later) => ({ message: later, due: inTime })))
      return
    }
  })
  const ours = kept.filter(({ message }) => !lost.has(message))
  const left = await giveBack(dependencies, ours, Math.min(invocation.deadline, clock.now() + MAX_GIVING_BACK_MS))
  if (left > 0)
    logger.warn('SQS did not change the visibility timeout of messages; their next try may be late', { messages: left })
  return kept.map(({ message }) => message)
}

/** The most entries in one `ChangeMessageVisibilityBatch`. */
const MAX_ENTRIES = 10
/**
 * How many requests to the queue run at once. A batch of a standard queue can have thousands of messages. Without a
 * limit, the ledger would get no connection.
 */
const MAX_CONCURRENT_REQUESTS = 10
/**
 * SQS hides a message for at most 12 hours after it was received. This is a little less, because some of that time has
 * passed. In seconds.
 */
const MAX_VISIBILITY_SECONDS = 12 * 3600 - 1000
/**
 * How long after the end of its lease a message comes back, in ms. Clocks differ, and the lease must have ended for all
 * of them.
 */
const AFTER_LEASE_MS = 2000

/**
 * Hides the whole batch until shortly after its leases end. So after a crash, the messages come back within seconds.
 * The queue's own visibility timeout is long. It only applies if the function cannot start.
 *
 * Returns the messages that this process must not handle. The queue refused their receipt handle, or they have no id.
 */
export async function holdMessages(
  queue: ConsumerQueue,
  messages: readonly Message[],
  leaseLeftMs: number,
): Promise<ReadonlySet<Message>> {
  const due = leaseLeftMs + AFTER_LEASE_MS
  const outcomes = await setVisibility(
    queue,
    messages.map((message) => ({ message, due })),
    0,
  )
  return new Set(messages.filter(({ messageId }, n) => messageId === '' || outcomes[n] === 'lost'))
}

/**
 * Sets when each message comes back. Tries again until `until`, in ms since 1970. Otherwise, a short outage of SQS
 * would delay a retry from a few seconds to the queue's long visibility timeout. Returns how many messages could not be
 * set.
 */
export async function giveBack(
  { queue, clock }: Pick<DeliveryDependencies, 'queue' | 'clock'>,
  kept: readonly KeptMessage[],
  until: number,
): Promise<number> {
  let left = kept
  for (let tries = 1; left.length > 0; tries++) {
    const outcomes = await setVisibility(queue, left, clock.now())
    left = left.filter((_, n) => outcomes[n] === 'failed')
    const pause = jitter(tries, clock.random, { firstMs: 200, capMs: 5000 })
    if (clock.now() + pause >= until) break
    if (left.length > 0) await clock.sleep(pause)
  }
  return left.length
}

/** Returns whole seconds, rounded up, so that no message comes back too early. */
export function secondsUntil(due: number, now: number): number {
  return Math.min(MAX_VISIBILITY_SECONDS, Math.max(0, Math.ceil((due - now) / 1000)))
}

async function setVisibility(
  queue: ConsumerQueue,
  settings: readonly KeptMessage[],
  now: number,
): Promise<readonly VisibilityOutcome[]> {
  const outcomes: VisibilityOutcome[] = Array(settings.length).fill('failed')
  await eachAtOnce(pagesOf(settings, MAX_ENTRIES).entries(), MAX_CONCURRENT_REQUESTS, async ([page, some]) => {
    const entries = some.map(({ message: { receiptHandle }, due }) => ({
      receiptHandle,
      seconds: secondsUntil(due, now),
    }))
    try {
      const answers = (await queue.setVisibility(some[0]?.message.queueArn ?? '', entries)) ?? []
      some.forEach((_, n) => {
        outcomes[page * MAX_ENTRIES + n] = answers[n] ?? 'failed'
      })
    } catch {
      // A queue must not throw. If it does, nothing was set, and the messages keep their visibility timeout.
    }
  })
  return outcomes
}
