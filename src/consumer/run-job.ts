import { waitSeconds, yieldSeconds } from '../base/backoff.ts'
import { isText } from '../base/options.ts'
import type { Registry } from '../handler/handler.ts'
import type { Invocation } from '../handler/invocation.ts'
import { HANDLER_MISSING_MS } from '../handler/jobs.ts'
import type { HandlerRun, Job, RunDependencies } from '../handler/run-handler.ts'
import type { LedgerRow } from '../ledger/ledger-row.ts'
import { deadLetter } from './dead-letter.ts'
import type { Message, ReadingOptions } from './message.ts'
import type { ConsumerQueue } from './queue.ts'
import { isExpiring, type Retention, runBeforeRetention } from './retention.ts'

export type DeliveryDependencies = RunDependencies &
  Retention & {
    readonly queue: ConsumerQueue
    readonly registry: Registry & ReadingOptions
  }

export type Delivery = {
  readonly message: Message
  readonly invocation: Invocation
  /** Whether this process runs nothing else at the same time. */
  readonly alone: boolean
  /** Whether the ledger answered when it was asked for suspects. */
  readonly looked: boolean
  /** What the group has done so far in this invocation. */
  readonly turn: {
    /** It has finished something. */
    progress: boolean
    /** Other handlers have used a part of its time. */
    late: boolean
  }
  /** Only for an event at the head of a hold: its row. */
  readonly parked?: LedgerRow
}

/** `due` is in ms since 1970. */
type JobOutcome =
  | { readonly status: 'done' | 'dead'; readonly due?: never }
  | { readonly status: 'retry'; readonly due: number }

/** Runs one handler for one message, and makes the message a dead letter after the last attempt. */
export async function runJob(dependencies: DeliveryDependencies, delivery: Delivery, job: Job): Promise<JobOutcome> {
  const { clock, logger } = dependencies
  const { message, invocation, looked, turn } = delivery
  const soon = (): number => clock.now() + waitSeconds(message.receiveCount) * 1000
  const waitsUntil = message.sentAt + HANDLER_MISSING_MS
  if (job.metric !== undefined && clock.now() < waitsUntil && !isExpiring(dependencies, message)) {
    const warning = 'no handler takes this type; the event waits 10 minutes for a new version of the consumer'
    logger.warn(warning, { eventId: message.id, handler: job.name })
    return { status: 'retry', due: Math.min(soon(), waitsUntil) }
  }
  const timed: Job['run'] = (context) => {
    const begun = clock.now()
    return job.run(context).finally(() => {
      turn.late ||= clock.now() > begun
    })
  }
  const run = runOf(delivery, { ...job, run: timed })
  const ran = await invocation.measure(() => runBeforeRetention(dependencies, run, message))
  const outcome = ran.status === 'exhausted' ? await deadLetter(dependencies, message, run, ran.exhausted) : ran
  if (outcome.status === 'retry') return outcome
  // Next time, the suspect is found before anything is claimed. That needs the ledger, so wait longer if it did not
  // answer.
  if (outcome.status === 'suspect')
    return { status: 'retry', due: looked ? yieldUntil(dependencies, delivery) : soon() }
  turn.progress ||= outcome.status === 'handled' || ran.status === 'exhausted'
  return { status: outcome.status === 'dead' ? 'dead' : 'done' }
}

export function runOf({ message, invocation, alone, turn, parked }: Omit<Delivery, 'looked'>, job: Job): HandlerRun {
  const { content, rerun, envelope } = message
  const sequenceNumber = envelope.sqs?.attributes?.SequenceNumber
  return {
    ...message,
    ...invocation,
    job,
    round: job.round ?? message.round,
    event: content.ok ? content.event : undefined,
    sequenceNumber: isText(sequenceNumber) ? sequenceNumber : undefined,
    redriven: rerun !== undefined,
    eventsAgain: rerun?.events,
    // A timeout only counts as a crash of a handler that had the whole time.
    alone: alone && !turn.late,
    late: turn.late,
    parked,
  }
}

/** When a message comes back that only makes room, in ms since 1970. A group that gets on does not have to wait. */
export function yieldUntil({ clock }: RunDependencies, { message, turn }: Delivery): number {
  return clock.now() + (turn.progress ? 0 : yieldSeconds(message.receiveCount) * 1000)
}
