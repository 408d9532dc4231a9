import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import { isText } from '../base/options.ts'
import type { Invocation } from '../handler/invocation.ts'
import { HANDLER_MISSING_MS, type Job } from '../handler/jobs.ts'
import type { Registry } from '../handler/registry.ts'
import { type AttemptDependencies, isEarlyDeadLetterJob, type Retry, rateOf, type Task } from '../handler/task.ts'
import { dueAfterOutage } from '../handler/waits.ts'
import type { LedgerRow } from '../ledger/ledger-row.ts'
import { deadLetter } from './dead-letter.ts'
import type { Message, ReadingOptions } from './message.ts'
import { SKIPPED_DEAD_LETTER } from './own-poller.ts'
import type { ConsumerQueue } from './queue.ts'
import { isExpiring, type Retention, runBeforeRetention } from './retention.ts'

export type ConsumerDependencies = AttemptDependencies &
  Retention & {
    readonly queue: ConsumerQueue
    /** Ends the process. Only where something starts a new one. */
    readonly exit?: (() => void) | undefined
    /** A mapping has brought the batch. A poller deletes the finished messages itself, and would fail if they were gone. */
    readonly isMapped?: boolean
    readonly registry: Registry & ReadingOptions
  }

/** A message, and what its invocation knows. */
export type Received = {
  readonly message: Message
  readonly invocation: Invocation
  /** Whether this process runs nothing else at the same time. */
  readonly alone: boolean
  /** Whether no message of its group comes before it in the batch. */
  readonly isFirst: boolean
  /** Whether the ledger answered when it was asked for suspects. */
  readonly looked: boolean
  /** What its group has done so far in this invocation. */
  readonly soFar: {
    /** It has finished something. */
    progress: boolean
    /** Other handlers have used a part of its time. */
    late: boolean
  }
  /** Only for an event at the head of a hold: its row. */
  readonly parked?: LedgerRow
  /** Connects the job that runs now to the early claims of its group. */
  readonly earlyHooks?: Pick<Task, 'onFinishing' | 'takeEarlyClaim'> | undefined
}

/** `due` is in ms since 1970. */
export type JobOutcome = { readonly status: 'done' | 'dead' } | (Omit<Retry, 'because'> & Partial<Retry>)

/** Runs one handler for one message, and makes the message a dead letter after the last attempt. */
export async function runJob(dependencies: ConsumerDependencies, received: Received, job: Job): Promise<JobOutcome> {
  const { clock, logger } = dependencies
  const { message, invocation, looked, soFar } = received
  const waitsUntil = message.sentAt + HANDLER_MISSING_MS
  if (job.kind === 'no-handler' && clock.now() < waitsUntil && !isExpiring(dependencies, message)) {
    const warning = 'no handler takes this type; the event waits 10 minutes for a new version of the consumer'
    logger.warn(warning, { eventId: message.id, handler: job.name })
    return { status: 'retry', due: Math.min(clock.now() + waitSeconds(message.receiveCount) * 1000, waitsUntil) }
  }
  let ignoring: Promise<unknown> | undefined
  const onIgnored = (running: Promise<unknown>): void => {
    ignoring = running
    // Lambda would thaw the handler in a later invocation, beside the next event of its group.
    if (dependencies.exit !== undefined) invocation.stop()
  }
  const task = { ...taskOf(received, job), ...received.earlyHooks, onIgnored }
  const begun = clock.now()
  const ran = await runBeforeRetention(dependencies, task, message)
  // As long as the handler runs, its message locks the group. So it stays, even if it is finished or has no attempt left.
  if (ignoring !== undefined && invocation.isStopped())
    return { status: 'retry', due: ran.status === 'retry' ? ran.due : 0 }
  if (ignoring !== undefined) await ignoring
  invocation.noteRun(clock.now() - begun)
  soFar.progress ||= ran.status === 'retry' && ran.because === 'page'
  if (ran.status === 'dead' && !dependencies.isMapped && Object.keys(message.attributes).length === 0)
    logger.warn(SKIPPED_DEAD_LETTER, { eventId: message.id, handler: job.name })
  const outcome = ran.status === 'exhausted' ? await deadLetter(dependencies, message, task, ran.exhausted) : ran
  if (outcome.status === 'retry') return outcome
  // Next time, the suspect is found before anything is claimed. That needs the ledger, so wait longer if it did not
  // answer.
  if (outcome.status === 'suspect')
    return looked
      ? yieldToOthers(dependencies, received)
      : { status: 'retry', due: dueAfterOutage(dependencies, message.receiveCount) }
  soFar.progress ||= outcome.status === 'handled' || ran.status === 'exhausted'
  return { status: outcome.status === 'dead' ? 'dead' : 'done' }
}

export function taskOf(
  { message, invocation, alone, soFar, parked }: Omit<Received, 'looked' | 'isFirst'>,
  job: Job,
): Task {
  const { id, receiveCount, groupId, sentAt, content, rerun, envelope } = message
  const sequenceNumber = envelope.sqs?.attributes?.SequenceNumber
  const arrival = {
    ...{ id, receiveCount, groupId, sentAt, parked },
    round: job.round ?? message.round,
    event: content.ok ? content.event : undefined,
    sequenceNumber: isText(sequenceNumber) ? sequenceNumber : undefined,
    redriven: rerun !== undefined,
    eventsAgain: rerun?.events,
  }
  const onTimeUsed = (): void => {
    soFar.late = true
  }
  // A timeout only counts as a crash of a handler that had the whole time.
  return { job, arrival, time: invocation, alone: alone && !soFar.late, late: soFar.late, onTimeUsed }
}

/** Under a rate limit, the handler may have to wait for its slot first. Giving up cannot wait for a later receive. */
export function hasTimeFor({ invocation }: Received, job: Job): boolean {
  return isEarlyDeadLetterJob(job) || invocation.hasTime(rateOf(job) && 1.5 * invocation.sleepMs)
}

/** For a message that goes back only to make room. A group that gets on does not have to wait. */
export function yieldToOthers({ clock }: AttemptDependencies, { message, soFar }: Received): JobOutcome {
  return { status: 'retry', due: clock.now() + (soFar.progress ? 0 : yieldSeconds(message.receiveCount) * 1000) }
}
