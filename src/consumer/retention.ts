import { runAttempt } from '../handler/attempt.ts'
import { earlyDeadLetterJob } from '../handler/jobs.ts'
import type { Registry } from '../handler/registry.ts'
import type { AttemptDependencies, Task, TaskOutcome } from '../handler/task.ts'
import type { Message } from './message.ts'

/*
 * SQS silently deletes a message at the end of the retention period. So the consumer saves an unfinished event as a
 * dead letter shortly before that.
 */

export type Retention = Pick<AttemptDependencies, 'clock'> & {
  /** How long the queue keeps a message. */
  readonly retentionSeconds: number
}
type Sent = Pick<Message, 'sentAt'>

/**
 * The fraction of the queue's retention period after which an unfinished event is dead-lettered. The remainder (17
 * hours of 14 days) leaves time to process the messages behind it.
 */
export const WAITING_PART = 0.95

const endOfWaiting = ({ retentionSeconds }: Retention, { sentAt }: Sent): number =>
  sentAt + retentionSeconds * 1000 * WAITING_PART

/**
 * The time until SQS deletes the message, in ms. SQS never delivers an expired message, so a negative value means that
 * the timestamp or the retention setting is wrong, as in a handwritten test record.
 */
const timeLeft = ({ clock, retentionSeconds }: Retention, { sentAt }: Sent): number =>
  sentAt + retentionSeconds * 1000 - clock.now()

/** Whether the message is so close to the end of the queue's retention period that it must not be postponed again. */
export function isExpiring(retention: Retention, message: Sent): boolean {
  return timeLeft(retention, message) >= 0 && retention.clock.now() >= endOfWaiting(retention, message)
}

/**
 * Caps the retry delay of a nearly expired message at this fraction of its remaining retention time. That results in at
 * most 160 deliveries.
 */
const EXPIRING_PART = 0.05

/**
 * Caps a retry time, so that the message is redelivered and can be dead-lettered before SQS expires it. Times are in
 * epoch milliseconds.
 */
export function dueBeforeExpiry(retention: Retention, message: Sent, due: number): number {
  const left = timeLeft(retention, message)
  if (left < 0) return due
  if (!isExpiring(retention, message)) return Math.min(due, endOfWaiting(retention, message))
  return Math.min(due, retention.clock.now() + left * EXPIRING_PART)
}

/** A handler call is assumed to have hung if it takes at least this many ms and then needs a retry. */
const HUNG_MS = 1000
/**
 * How long to bypass a handler that has hung, as a multiple of the hung call's duration. After a 30-second hang, events
 * that SQS is about to expire are dead-lettered without a handler call for 10 minutes.
 */
const SKIP_FACTOR = 20

const EXPIRING = 'the event waited so long that SQS was about to delete it'

/**
 * For each consumer, maps a handler name to the time until which nearly expired events are dead-lettered without
 * calling that handler.
 */
const skipping = new WeakMap<Registry, Map<string, number>>()

/**
 * Runs a handler. If the event needs a retry but SQS is about to expire its message, dead-letters the event instead.
 *
 * If every call hung until the Lambda timeout, a long backlog would expire before each event had been tried. So after a
 * hung call, nearly expired events are temporarily dead-lettered without calling the handler.
 */
export async function runBeforeRetention(
  dependencies: AttemptDependencies & Retention & { readonly registry: Registry },
  task: Task,
  message: Sent,
): Promise<TaskOutcome> {
  const { clock, registry } = dependencies
  const { name } = task.job
  const giveUp = (): Promise<TaskOutcome> =>
    runAttempt(dependencies, { ...task, job: earlyDeadLetterJob(task.job, EXPIRING) })
  const begun = clock.now()
  if (isExpiring(dependencies, message) && begun < (skipping.get(registry)?.get(name) ?? 0)) return giveUp()
  // A message that seems expired on arrival has a wrong timestamp or retention setting, so it is retried as usual.
  // Check that before the handler runs: if SQS really expires the message during the call, this process has the last
  // copy and must save it.
  const wasKept = timeLeft(dependencies, message) >= 0
  const outcome = await runAttempt(dependencies, task)
  const now = clock.now()
  if (outcome.status !== 'retry' || !wasKept || now < endOfWaiting(dependencies, message)) return outcome
  // A retry that is due immediately means that the invocation ran out of time. Allow it if SQS will keep the message
  // for longer than this run took, because the retry gets a full invocation.
  if (outcome.due <= now && timeLeft(dependencies, message) > now - begun) return outcome
  if (now - begun >= HUNG_MS)
    skipping.set(registry, (skipping.get(registry) ?? new Map()).set(name, now + (now - begun) * SKIP_FACTOR))
  return giveUp()
}
