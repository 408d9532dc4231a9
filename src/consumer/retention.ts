import { runAttempt } from '../handler/attempt.ts'
import { earlyDeadLetterJob } from '../handler/jobs.ts'
import type { Registry } from '../handler/registry.ts'
import type { AttemptDependencies, Task, TaskOutcome } from '../handler/task.ts'
import type { Message } from './message.ts'

/* SQS deletes an old message without a trace. So an event that would still have to wait then is given up before. */

export type Retention = Pick<AttemptDependencies, 'clock'> & {
  /** How long the queue keeps a message. */
  readonly retentionSeconds: number
}
type Sent = Pick<Message, 'sentAt'>

/** The part of its retention for which a message may wait. The rest is for the messages behind it: 17 hours of 14 days. */
export const WAITING_PART = 0.95

const endOfWaiting = ({ retentionSeconds }: Retention, { sentAt }: Sent): number =>
  sentAt + retentionSeconds * 1000 * WAITING_PART

/** In ms. No queue delivers a message that has none left. So its time or the setting is wrong, as in a made-up record. */
const timeLeft = ({ clock, retentionSeconds }: Retention, { sentAt }: Sent): number =>
  sentAt + retentionSeconds * 1000 - clock.now()

/** Whether SQS deletes this message so soon that it must not wait any more. */
export function isExpiring(retention: Retention, message: Sent): boolean {
  return timeLeft(retention, message) >= 0 && retention.clock.now() >= endOfWaiting(retention, message)
}

/** A message that is expiring comes back after this part of its remaining time. That takes at most 160 deliveries. */
const EXPIRING_PART = 0.05

/** Shortens a wait, so that the message comes back in time to become a dead letter. Times are in ms since 1970. */
export function dueBeforeExpiry(retention: Retention, message: Sent, due: number): number {
  const left = timeLeft(retention, message)
  if (left < 0) return due
  if (!isExpiring(retention, message)) return Math.min(due, endOfWaiting(retention, message))
  return Math.min(due, retention.clock.now() + left * EXPIRING_PART)
}

/** A run that takes longer, and ends in a wait, has probably hung. In ms. */
const HUNG_MS = 1000
/** After a run that hung, expiring events skip the handler for so many times as long. */
const SKIP_FACTOR = 20

const EXPIRING = 'the event waited so long that SQS was about to delete it'

/** For each consumer of this process: until when expiring events skip a handler, by its name. */
const skipping = new WeakMap<Registry, Map<string, number>>()

/**
 * Runs a handler, and gives its event up if it is expiring and would have to wait.
 *
 * If each run hangs until the function's timeout, a long backlog expires before all its events have had their run. So
 * after such a run, the next expiring events are given up without one.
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
  // SQS may delete the message during the run. This process is then the last to have the event.
  const wasKept = timeLeft(dependencies, message) >= 0
  const outcome = await runAttempt(dependencies, task)
  const now = clock.now()
  if (outcome.status !== 'retry' || !wasKept || now < endOfWaiting(dependencies, message)) return outcome
  // A run that was only short of time gets the whole time next.
  if (outcome.due <= now && timeLeft(dependencies, message) > now - begun) return outcome
  if (now - begun >= HUNG_MS)
    skipping.set(registry, (skipping.get(registry) ?? new Map()).set(name, now + (now - begun) * SKIP_FACTOR))
  return giveUp()
}
