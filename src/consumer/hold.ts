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

/** Half of the time for which the dead-letter queue keeps a copy. */
const COPY_AGAIN_MS = 7 * 86_400_000

/**
 * Runs a handler that holds its group behind a dead letter. Rejects if the ledger does not answer.
 *
 * If the group is held, the event is parked first. Then the parked events run, from the head. The message in flight
 * locks its FIFO group, so no later event overtakes them. It stays in the queue as long as any of them can run.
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

/** The hold moves on only after `done`. `own`: the job of the message in flight. If that gives up, the head is given up. */
async function runHead(
  dependencies: ConsumerDependencies,
  received: Received,
  own: Job,
  hold: Hold,
  { id, name, row, letter }: Held,
): Promise<JobOutcome> {
  if (letter === undefined) return DONE
  // Without a row, the handler may have finished the event. Only an operator can decide that.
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

/** A parked event, as if the message in flight had brought it. That one is what waits, and what SQS may delete. */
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

/** The alarm watches the dead-letter queue, which forgets a copy after 14 days. If this fails, the next event tries. */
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
