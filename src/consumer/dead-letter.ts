import { waitSeconds } from '../base/backoff.ts'
import { omitUndefined } from '../base/options.ts'
import { decodeRerun, encodeRerun, RERUN_ATTRIBUTE, type Rerun } from '../event/codec.ts'
import { sha256 } from '../event/event.ts'
import { notWritten } from '../handler/ledger-writes.ts'
import { RESULT_LOGS } from '../handler/result-logs.ts'
import { type AttemptDependencies, claimRequest, type Task, type TaskOutcome } from '../handler/task.ts'
import { backoffStep } from '../handler/waits.ts'
import type { Exhausted } from '../ledger/decide-claim.ts'
import type { Letter } from '../ledger/letter.ts'
import { unavailable, wasDenied } from '../ledger/unavailable.ts'
import type { ConsumerQueue, DeadLetterCopy, SqsAttribute } from './queue.ts'
import { isExpiring, type Retention } from './retention.ts'

type Dependencies = AttemptDependencies & Retention & { readonly queue: ConsumerQueue }

/**
 * Stores the letter, copies it to the dead-letter queue, and marks the row as dead. Then the message can be deleted.
 * The process can crash between any of these steps. The handler does not run again, and the next delivery continues
 * here:
 *
 *     after the letter or the copy: both are written again, the copy with the same deduplication id
 *     after the row is dead: the message is only acknowledged
 */
export async function deadLetter(
  dependencies: Dependencies,
  letter: Letter,
  task: Task,
  exhausted: Exhausted,
): Promise<TaskOutcome> {
  const { queue, ledger, clock, logger, telemetry } = dependencies
  const { id: eventId, name: handler, attempts } = exhausted
  const stored = await ledger.letters.store({ ...claimRequest(task), ...exhausted }, letter).catch(unavailable)
  if (stored.status === 'forgotten') {
    logger.warn('event was given up; it is forgotten, so it does not become a dead letter', { eventId, handler })
    return { status: 'done' }
  }
  if (stored.status === 'unavailable' && stored.reason === 'AccessDeniedException' && !task.job.holds) {
    const forgotten = await ledger.letters.isForgotten(eventId).catch(unavailable)
    // A forgotten event gets no copy. Its message waits until its row can be closed.
    if (typeof forgotten === 'object' ? !wasDenied(forgotten) : forgotten)
      return notWritten(dependencies, task, exhausted, stored)
    const warning =
      'the dead letter is only in the dead-letter queue; allow dynamodb:UpdateItem on the ledger to store it'
    logger.warn(warning, { eventId, handler, table: ledger.tableName })
  } else if (stored.status !== 'written') return notWritten(dependencies, task, exhausted, stored)
  const sent = await queue.deadLetter(deadLetterCopy(letter, exhausted))
  if (sent.status === 'failed') {
    const fields = { eventId, handler, reason: sent.reason }
    const givenUpAt = stored.status === 'written' ? stored.givenUpAt : undefined
    if (
      givenUpAt === undefined ||
      !(await continueWithoutDlqCopy(dependencies, exhausted, letter, givenUpAt, sent.reason))
    ) {
      telemetry.count('deferred')
      logger.warn('event could not be sent to the dead-letter queue', fields)
      const wait = waitSeconds(backoffStep(task)) * 1000
      const due = clock.now() + (givenUpAt === undefined ? wait : Math.min(wait, COPY_OUTAGE_MS))
      return { status: 'retry', due, because: 'stored' }
    }
    logger.error('the dead letter is only in the ledger; allow sqs:SendMessage on the dead-letter queue', fields)
  }
  telemetry.count('deadLettered')
  logger.error(RESULT_LOGS.dead, { eventId, handler, attempts })
  const marked = await ledger.markDead(exhausted)
  return marked.status === 'written' ? { status: 'dead' } : notWritten(dependencies, task, exhausted, marked)
}

/** Errors of SQS that last until somebody fixes the deployment. */
const PERMANENT_ERRORS = /AccessDenied|QueueDoesNotExist|NonExistentQueue/
/** How long a stored letter waits for its copy, in ms: after a lasting error for one more try, else for an outage. */
const COPY_REFUSED_MS = 5000
const COPY_OUTAGE_MS = 300_000
/** A message of this age has raised the alarm for the oldest message, with its default of 20 minutes. */
const ALARMING_AGE_MS = 30 * 60_000

/**
 * Decides whether the group goes on, although a stored letter has no copy. It is the copy that raises the alarm. So this
 * raises it through the ledger. If that fails too, the message waits until its age has raised another alarm.
 */
async function continueWithoutDlqCopy(
  dependencies: Dependencies,
  exhausted: Exhausted,
  letter: Letter,
  givenUpAt: number,
  reason: string,
): Promise<boolean> {
  const { ledger, clock, logger } = dependencies
  const mustEnd = isExpiring(dependencies, letter)
  if (!mustEnd && clock.now() - givenUpAt < (PERMANENT_ERRORS.test(reason) ? COPY_REFUSED_MS : COPY_OUTAGE_MS))
    return false
  const failed = await ledger.letters.raiseAlarm(exhausted).catch(unavailable)
  if (!failed) return true
  const fields = { eventId: exhausted.id, handler: exhausted.name, reason: failed.reason, table: ledger.tableName }
  logger.warn('the alarm for dead letters could not be raised; allow dynamodb:GetItem on the ledger', fields)
  return mustEnd || clock.now() - letter.sentAt >= ALARMING_AGE_MS
}

/** SQS allows ten attributes on a message, and one is ours. */
const MAX_FOREIGN_ATTRIBUTES = 9
/** The most bytes in one message: its body, and the name, type and value of each attribute. */
const MAX_BYTES = 1_048_576

type Attributes = Readonly<Record<string, SqsAttribute>>

/**
 * Returns the copy of a message for the dead-letter queue. Its body, group and attributes are the same. One more
 * attribute contains the handler, the next round and the reason.
 *
 * The copy depends only on the message and the row. So if the process crashes, the next one creates the same copy. The
 * next round is later than this one. So a redrive starts a new round of this handler, whether you use the AWS console
 * or the command of this package.
 */
export function deadLetterCopy(message: Letter, exhausted: Exhausted): DeadLetterCopy {
  const { id, name, round, attempts, failure } = exhausted
  const rerun = { round: round + 1, handlers: [name], attempts, reason: failure, id }
  return {
    body: message.body,
    groupId: message.groupId,
    deduplicationId: sha256(`${id} ${name} ${round}`),
    attributes: rerunAttributes(message, rerun),
  }
}

/**
 * Returns the attributes of a copy or a redrive. A replay that asked for events again still does so.
 *
 * Leaves out attributes if the message would be too large with them. Otherwise SQS would refuse the copy, and the
 * message would block its group for days.
 *
 * Only messages of other programs are that large. They are recognized by their SQS message id. So a redrive is a new
 * event to each handler, with or without our attribute.
 */
export function rerunAttributes({ body, attributes }: Pick<Letter, 'body' | 'attributes'>, rerun: Rerun): Attributes {
  const { events } = decodeRerun(attributes[RERUN_ATTRIBUTE]?.stringValue ?? '') ?? {}
  const attribute = (value: Rerun): Attributes => ({
    [RERUN_ATTRIBUTE]: { dataType: 'String', stringValue: encodeRerun({ ...value, ...omitUndefined({ events }) }) },
  })
  const ours = attribute(rerun)
  const { id: _, ...shorter } = rerun
  const foreign = Object.entries(attributes).filter(([attribute]) => attribute !== RERUN_ATTRIBUTE)
  const all = { ...Object.fromEntries(foreign.slice(0, MAX_FOREIGN_ATTRIBUTES)), ...ours }
  const room = MAX_BYTES - Buffer.byteLength(body)
  return [all, ours, attribute(shorter)].find((some) => attributeBytes(some) <= room) ?? {}
}

function attributeBytes(attributes: Attributes): number {
  return Object.entries(attributes).reduce((sum, [name, { dataType, stringValue = '', binaryValue = '' }]) => {
    return sum + Buffer.byteLength(name + dataType + stringValue) + Buffer.byteLength(binaryValue, 'base64')
  }, 0)
}
