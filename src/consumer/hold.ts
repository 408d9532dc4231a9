import { earlyDeadLetterJob, isReplayed, type Job, planJob } from '../handler/jobs.ts'
import { claimRequest, isEarlyDeadLetterJob } from '../handler/task.ts'
import type { Held } from '../ledger/dynamo-reads.ts'
import type { Hold } from '../ledger/items.ts'
import type { LedgerRow } from '../ledger/ledger-row.ts'
import type { Letter } from '../ledger/letter.ts'
import { isDead } from '../ledger/state.ts'
import { deadLetterCopy } from './dead-letter.ts'
import { type Message, readMessage } from './message.ts'
import {
  type ConsumerDependencies,
  hasTimeFor,
  type JobOutcome,
  type Received,
  runJob,
  taskOf,
  yieldToOthers,
} from './run-job.ts'

const DONE = { status: 'done' } as const

/**
 * How often to resend the DLQ copy of a dead letter that still blocks its group: half of the DLQ's 14-day retention.
 */
const COPY_AGAIN_MS = 7 * 86_400_000

/**
 * Runs a handler that has `onDeadLetter: 'hold'`. Rejects if the ledger is unavailable.
 *
 * If the group is held behind a dead letter, the new event is first parked (stored in the ledger). The parked events
 * then run in order. The in-flight SQS message locks its FIFO group, so no later event can overtake them. That message
 * stays in the queue as long as any parked event can run.
 */
export async function runHolding(
  dependencies: ConsumerDependencies,
  received: Received,
  job: Job,
): Promise<JobOutcome> {
  const { letters } = dependencies.ledger
  const { message, soFar } = received
  const parking = await letters.park(claimRequest(taskOf(received, job)), message, isReplayed(message))
  if (parking.status === 'deferred') return { status: 'retry', due: parking.until, because: 'row' }
  if (parking.status === 'free') return runJob(dependencies, received, job)
  let { hold } = parking
  while (hold.head < hold.tail) {
    if (!hasTimeFor(received, job)) return yieldToOthers(dependencies, received)
    const held = await letters.head(hold)
    const outcome = held === undefined ? DONE : await runHead(dependencies, received, job, hold, held)
    if (outcome.status !== 'done') return outcome
    hold = await letters.advance(hold)
    soFar.progress = true
  }
  return DONE
}

/**
 * Runs the oldest event of a group that is held in the ledger (`onDeadLetter: 'hold'`). The caller moves on to the next
 * parked event only if the outcome is `done`.
 *
 * `own` is the job for the SQS message that triggered this run. If that job says to dead-letter without running the
 * handler, as near `maxReceiveCount`, that applies to the oldest event instead.
 */
async function runHead(
  dependencies: ConsumerDependencies,
  received: Received,
  own: Job,
  hold: Hold,
  { id, name, row, letter }: Held,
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
  const message = parkedMessage(dependencies, received.message, row, letter)
  const planned = { ...planJob(message, dependencies.registry, name), holds: true }
  const job = isEarlyDeadLetterJob(own) ? earlyDeadLetterJob(planned, own.reason ?? '') : planned
  return runJob(dependencies, { ...received, message, parked: row, earlyHooks: undefined }, job)
}

/**
 * Rebuilds the `Message` of an event that was parked in the ledger. The receive count and `sentAt` come from the
 * in-flight message, because that is the one that SQS redelivers and eventually expires.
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
 * Keeps the dead-letter alarm firing while a group is held, by resending the DLQ copy before SQS deletes it after 14
 * days. If sending fails, the group's next event tries again.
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
