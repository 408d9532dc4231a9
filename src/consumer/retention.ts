import { runAttempt } from '../handler/attempt.ts'
import type { Registry } from '../handler/define/registry.ts'
import { earlyDeadLetterJob, type Job } from '../handler/task/jobs.ts'
import type { AttemptDependencies, Task, TaskOutcome } from '../handler/task/task.ts'
import { MAX_RETENTION_FRACTION } from '../message/retention.ts'
import type { Message } from './message.ts'

/*
 * SQS silently deletes a message at the end of the retention period. So the consumer saves an unfinished event as a
 * dead letter shortly before that.
 */

export type Retention = Pick<AttemptDependencies, 'clock'> & {
  /** The message retention period of the consumer's queue. */
  readonly retentionSeconds: number
}
type WithSentAt = Pick<Message, 'sentAt'>
type Delivery = {
  readonly message: Pick<Message, 'sentAt' | 'receiveCount'>
  readonly groupState: { isTooSlow: boolean }
}

const endOfWaiting = ({ retentionSeconds }: Retention, { sentAt }: WithSentAt): number =>
  sentAt + retentionSeconds * 1000 * MAX_RETENTION_FRACTION

/**
 * The time until SQS deletes the message, in ms. SQS never delivers an expired message, so a negative value means that
 * the timestamp or the retention setting is wrong, as in a handwritten test record.
 */
const timeLeft = ({ clock, retentionSeconds }: Retention, { sentAt }: WithSentAt): number =>
  sentAt + retentionSeconds * 1000 - clock.now()

/** Whether the message is so close to the end of the queue's retention period that it must not be postponed again. */
export function isExpiring(retention: Retention, message: WithSentAt): boolean {
  return timeLeft(retention, message) >= 0 && retention.clock.now() >= endOfWaiting(retention, message)
}

/** The fraction of the retention period after which a redelivery is the message's last: 6.7 hours before day 14. */
const LAST_DELIVERY_FRACTION = 0.98

/**
 * Whether this delivery must leave the event finished or dead. A retry in isolation and a further page are normally due
 * at once, but they would now take the time that the messages behind this one need.
 */
export function isLastDelivery(retention: Retention, message: Delivery['message']): boolean {
  const left = timeLeft(retention, message)
  const lastPart = retention.retentionSeconds * 1000 * (1 - LAST_DELIVERY_FRACTION)
  return message.receiveCount > 1 && left >= 0 && left <= lastPart
}

/** Replaces a handler's call with a dead letter if this is the message's last delivery, and its group is too slow. */
export function jobBeforeExpiry(retention: Retention, { message, groupState }: Delivery, job: Job): Job {
  const isBypassed = job.kind === 'run' && groupState.isTooSlow && isLastDelivery(retention, message)
  return isBypassed ? earlyDeadLetterJob(job, EXPIRING) : job
}

/**
 * The longest retry delay for a message that SQS is about to expire, as a fraction of its remaining retention time. The
 * delays shrink as the expiry nears, so the message is delivered up to 160 more times.
 */
const EXPIRING_PART = 0.05

/**
 * Caps a retry time, so that the message is redelivered and can be dead-lettered before SQS expires it. Times are in
 * epoch milliseconds.
 */
export function dueBeforeExpiry(retention: Retention, message: WithSentAt, due: number): number {
  const left = timeLeft(retention, message)
  if (left < 0) return due
  if (!isExpiring(retention, message)) return Math.min(due, endOfWaiting(retention, message))
  return Math.min(due, retention.clock.now() + left * EXPIRING_PART)
}

/** A handler call is assumed to have hung if it takes at least this many ms and then needs a retry. */
const HUNG_MS = 1000
/**
 * If a handler hangs on an event that SQS is about to expire, the consumer dead-letters further such events without
 * calling the handler. It does so for this multiple of the hung call's duration: 10 minutes after a 30-second hang.
 */
const BYPASS_FACTOR = 20

const EXPIRING = 'the event waited so long that SQS was about to delete it'

/**
 * For each consumer, maps the name of a handler that has hung to the time until which it is bypassed. Until then,
 * events that SQS is about to expire are dead-lettered without calling that handler.
 */
const bypassed = new WeakMap<Registry, Map<string, number>>()

/**
 * Whether an earlier delivery has run the event, but was probably cut short. A handler can hang after its commit, and
 * one that ignores its timeout ends the process after its failure is stored.
 */
function wasInterrupted(outcome: TaskOutcome): boolean {
  if (outcome.status === 'exhausted') return outcome.isLeftOver === true
  return outcome.status === 'suspect' || outcome.status === 'done'
}

/**
 * Runs a handler. If the event needs a retry but SQS is about to expire its message, dead-letters the event instead.
 *
 * Each expiring event normally gets one last handler call. If those calls hang, they take so long that SQS deletes the
 * rest of a large backlog. So after a hung call, expiring events are dead-lettered without a call for a while.
 */
export async function runBeforeRetention(
  dependencies: AttemptDependencies & Retention & { readonly registry: Registry },
  task: Task,
  { message, groupState }: Delivery,
): Promise<TaskOutcome> {
  const { clock, registry } = dependencies
  const { name } = task.job
  const giveUp = (): Promise<TaskOutcome> =>
    runAttempt(dependencies, { ...task, job: earlyDeadLetterJob(task.job, EXPIRING) })

  const begun = clock.now()
  if (isExpiring(dependencies, message) && begun < (bypassed.get(registry)?.get(name) ?? 0)) return giveUp()

  // Before the handler runs, check whether the message is still within its retention period:
  // - If it is, and it expires during the call, this process has the last copy and must dead-letter it.
  // - If it is not, its timestamp or the retention setting is wrong, because SQS delivers no expired messages. It is
  //   retried as usual.
  const wasKept = timeLeft(dependencies, message) >= 0
  const isLast = isLastDelivery(dependencies, message)
  const outcome = await runAttempt(dependencies, task)

  const now = clock.now()
  const ranMs = now - begun
  groupState.isTooSlow ||= isLast && (wasInterrupted(outcome) || ranMs >= HUNG_MS)
  const isDueAtOnce = outcome.status === 'retry' && outcome.due <= now
  if (isLast && (outcome.status === 'suspect' || isDueAtOnce)) return giveUp()

  if (outcome.status !== 'retry' || !wasKept || now < endOfWaiting(dependencies, message)) return outcome
  // If the retry is due immediately, the handler has not failed: the invocation just ran out of time. Retry instead of
  // dead-lettering, provided that SQS keeps the message long enough for another run of the same length.
  if (isDueAtOnce && timeLeft(dependencies, message) > ranMs) return outcome

  if (ranMs >= HUNG_MS) {
    const bypassedUntil = bypassed.get(registry) ?? new Map<string, number>()
    bypassedUntil.set(name, now + ranMs * BYPASS_FACTOR)
    bypassed.set(registry, bypassedUntil)
  }
  return giveUp()
}
