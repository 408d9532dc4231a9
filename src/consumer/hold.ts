import { earlyDeadLetterJob, isReplayed, type Job, planJob } from '../handler/task/jobs.ts'
import { claimRequest, isEarlyDeadLetterJob } from '../handler/task/task.ts'
import { limitBeforeStart, waitUntil } from '../handler/timeout/request-limit.ts'
import type { Hold } from '../ledger/format/items.ts'
import type { LedgerRow } from '../ledger/format/ledger-row.ts'
import type { Letter } from '../ledger/format/letter.ts'
import { isDead } from '../ledger/format/state.ts'
import type { HeldEvent } from '../ledger/store/dynamo-reads.ts'
import { deadLetterCopy } from './dead-letter.ts'
import { type Message, readMessage } from './message.ts'
import { jobBeforeExpiry } from './retention.ts'
import {
  type ConsumerDependencies,
  hasTimeFor,
  type JobOutcome,
  type MessageContext,
  runJob,
  taskOf,
  yieldToOthers,
} from './run-job.ts'

const DONE = { status: 'done' } as const

/**
 * How often to send a dead letter to the DLQ again while it still blocks its group (`onDeadLetter: 'hold'`). SQS
 * deletes the DLQ message after 14 days, which would clear the alarm.
 */
const COPY_AGAIN_MS = 7 * 86_400_000

/**
 * Runs a handler that has `onDeadLetter: 'hold'`, which makes a group's later events wait behind a dead letter. Rejects
 * if the ledger is unavailable.
 *
 * The waiting events are stored in the ledger (parked). If the group has any, this adds the new event to the end, and
 * then runs them in order, unless the dead letter is still unresolved.
 *
 * The current SQS message stays in the queue until no waiting event can run. While in flight, it locks its FIFO group,
 * so no later event can overtake them.
 */
export async function runJobWithHold(
  dependencies: ConsumerDependencies,
  received: MessageContext,
  job: Job,
): Promise<JobOutcome> {
  const { letters } = dependencies.ledger
  const { message, groupState } = received
  const task = taskOf(received, job)
  const request = letters.park(claimRequest(task), message, isReplayed(message))
  // A silent ledger must not make each invocation time out. But if the group has just progressed, the ledger answers,
  // and an early dead letter may have no next delivery.
  const mayOverrun = groupState.hasProgressed || isEarlyDeadLetterJob(job)
  const parking = await (mayOverrun ? request : waitUntil(dependencies.clock, task, limitBeforeStart(task), request))
  if (parking.status === 'deferred') return { status: 'retry', due: parking.until, because: 'row' }
  if (parking.status === 'free') return runJob(dependencies, received, job)

  let { hold } = parking
  while (hold.head < hold.tail) {
    const own = jobBeforeExpiry(dependencies, received, job)
    if (!hasTimeFor(received, own)) return yieldToOthers(dependencies, received)
    const held = await letters.head(hold)
    const outcome = held === undefined ? DONE : await runHead(dependencies, received, own, hold, held)
    if (outcome.status !== 'done') return outcome
    hold = await letters.advance(hold)
    groupState.hasProgressed = true
  }
  return DONE
}

/**
 * Runs the oldest of the events that wait in the ledger because of a dead letter in their group (`onDeadLetter:
 * 'hold'`). The caller moves on to the next waiting event only if the outcome is `done`.
 *
 * `own` is the job for the SQS message that triggered this run. If SQS is about to remove that message, the job is to
 * dead-letter the event without calling the handler. In that case, the oldest waiting event is dead-lettered instead.
 */
async function runHead(
  dependencies: ConsumerDependencies,
  received: MessageContext,
  own: Job,
  hold: Hold,
  { id, name, row, letter }: HeldEvent,
): Promise<JobOutcome> {
  if (letter === undefined) return DONE

  // The group stays blocked while its oldest event is a dead letter. It also stays blocked if that event's ledger row
  // is missing: we cannot tell whether the handler has already run, so an operator must decide.
  if (row === undefined || isDead(row)) {
    const fields = { eventId: received.message.id, handler: name, deadLetter: id }
    dependencies.logger.warn('the group is held behind a dead letter; redrive or discard it', fields)
    if (row !== undefined) await keepAlarmOn(dependencies, hold, row, letter)
    return { status: 'dead' }
  }

  const { message, job: planned } = planParked(dependencies, received.message, row, letter)
  const job = isEarlyDeadLetterJob(own) ? earlyDeadLetterJob(planned, own.reason ?? '') : planned
  return runJob(dependencies, { ...received, message, parked: row, earlyHooks: undefined }, job)
}

/**
 * Returns a parked event's message and job. Types that share a handler name can have different options, so the job of
 * the message in flight does not apply to it.
 */
export function planParked(
  dependencies: ConsumerDependencies,
  inFlight: Message,
  row: LedgerRow,
  letter: Letter,
): { readonly message: Message; readonly job: Job } {
  const message = parkedMessage(dependencies, inFlight, row, letter)
  return { message, job: { ...planJob(message, dependencies.registry, row.name), holds: true } }
}

/**
 * Rebuilds the `Message` of an event that was stored in the ledger to wait behind a dead letter. The event has no SQS
 * message of its own, and runs while another message of its group is in flight. SQS redelivers and expires that other
 * message, so the receive count and `sentAt` come from it.
 */
function parkedMessage({ registry }: ConsumerDependencies, inFlight: Message, row: LedgerRow, letter: Letter): Message {
  const { messageId, body, attributes: messageAttributes, queueArn: eventSourceARN } = letter
  const attributes = {
    ApproximateReceiveCount: String(inFlight.receiveCount),
    SentTimestamp: String(letter.sentAt),
    MessageGroupId: letter.groupId,
  }

  const message = readMessage(
    { messageId, receiptHandle: '', body, attributes, messageAttributes, eventSourceARN },
    registry,
  )
  return { ...message, id: row.id, round: row.round, sentAt: inFlight.sentAt }
}

/**
 * Keeps the dead-letter alarm firing while a dead letter blocks its group. SQS deletes the DLQ message after 14 days,
 * so this sends a new one after a week. If sending fails, the consumer tries again when the group's next event arrives.
 */
async function keepAlarmOn(
  { queue, ledger, clock }: ConsumerDependencies,
  hold: Hold,
  row: LedgerRow,
  letter: Letter,
): Promise<void> {
  if (clock.now() - Math.max(hold.copied, row.changed) < COPY_AGAIN_MS) return

  const sent = await queue.deadLetter(deadLetterCopy(letter, { failure: 'no reason stored', ...row }))
  if (sent.status === 'sent') await ledger.letters.markCopied(hold)
  else await ledger.letters.raiseAlarm(row).catch(() => {})
}
