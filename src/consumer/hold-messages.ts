import type { Clock } from '../base/clock.ts'
import { sha256 } from '../event/event.ts'
import type { Hold } from '../ledger/format/items.ts'
import type { LedgerRow } from '../ledger/format/ledger-row.ts'
import type { Letter } from '../ledger/format/letter.ts'
import { redrivenAt } from '../ledger/format/state.ts'
import { rerunAttributes } from '../message/attributes.ts'
import { deadLetterCopy } from './dead-letter.ts'
import type { ConsumerDependencies } from './run-job.ts'

/* A hold lasts longer than an SQS message, so the consumer renews the two messages that it depends on. */

/** The alarm `NewDeadLetters` stays on for this long after each copy. */
const ALARMED_MS = 3_600_000
/** SQS deletes a copy after 14 days. */
const COPY_AGAIN_MS = 7 * 86_400_000

/**
 * Sends a dead letter that holds its group to the DLQ again, if the DLQ is empty or the last copy is a week old. If
 * that fails, the group's next event tries again.
 */
export async function keepAlarmOn(
  { queue, ledger, clock }: ConsumerDependencies,
  hold: Hold,
  row: LedgerRow,
  letter: Letter,
): Promise<void> {
  const age = clock.now() - Math.max(hold.copied, row.changed, redrivenAt(row) ?? 0)
  if (age < ALARMED_MS || (age < COPY_AGAIN_MS && (await queue.hasDeadLetters?.()))) return

  const sent = await queue.deadLetter(deadLetterCopy(letter, { failure: 'no reason stored', ...row }))
  if (sent.status === 'sent') await ledger.letters.markCopied(hold)
  else await ledger.letters.raiseAlarm(row).catch(() => {})
}

/**
 * Passes a release on to a new message, because the one in flight has many receives, or is about to expire. `row` and
 * `letter` are the parked event that runs next. Returns true if the message in flight may be deleted.
 *
 * If the hold has not advanced since that message was sent, one event has used it up alone. In the end, it becomes
 * a dead letter like any other, so hand-overs cannot go on without progress.
 */
export async function handOver(
  { queue, logger, clock }: ConsumerDependencies,
  inFlight: Letter,
  hold: Hold,
  { id, name, round, attempts }: LedgerRow,
  letter: Letter,
): Promise<boolean> {
  if (hold.advanced <= inFlight.sentAt) return false

  const sent = await queue.send?.(inFlight.queueArn, {
    body: letter.body,
    groupId: inFlight.groupId,
    deduplicationId: sha256(`${inFlight.messageId} ${id} ${name}`),
    attributes: rerunAttributes(letter, { round, handlers: [name], attempts, id }),
    traceHeader: newTrace(clock),
  })
  if (sent?.status === 'failed') {
    const warning = 'parked events need a new message; allow sqs:SendMessage on the queue of the consumer'
    logger.warn(warning, { eventId: id, handler: name, reason: sent.reason })
  }
  return sent?.status === 'sent'
}

/**
 * Returns the header of a new X-Ray trace. Lambda counts invocations in the header that a message inherits, and stops
 * a chain of about 16 as a recursive loop. A release can need more hand-overs, and is no loop, because each needs progress.
 */
function newTrace(clock: Clock): string {
  return `Root=1-${Math.floor(clock.now() / 1000)
    .toString(16)
    .padStart(8, '0')}-${sha256(clock.id()).slice(0, 24)}`
}
