import type { Clock } from '../base/clock.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { Event } from '../event/event.ts'
import type { Claim, ClaimRequest, Exhausted } from '../ledger/decide-claim.ts'
import type { ClaimOutcome } from '../ledger/ledger.ts'
import { type LedgerRow, nameEvent } from '../ledger/ledger-row.ts'
import type { Ordered } from '../ledger/open-index.ts'
import type { Unavailable } from '../ledger/unavailable.ts'
import type { Committer } from '../outbox/commit.ts'
import type { CompleteLedger } from './complete-ledger.ts'
import type { HandlerContext } from './handler.ts'
import type { Invocation } from './invocation.ts'
import type { Job } from './jobs.ts'
import type { Reporter } from './local-report.ts'

export type AttemptDependencies = {
  readonly ledger: CompleteLedger
  readonly outbox?: Committer | undefined
  readonly clock: Clock
  readonly logger: Logger
  readonly telemetry: Telemetry
  readonly report?: Reporter | undefined
  readonly logErrorMessages?: boolean | undefined
  readonly lambdaContext?: HandlerContext['lambdaContext']
}

/** An event as it has reached this process: in a message, in a row, or from the caller of `processOnce`. */
export type Arrival = Omit<Ordered, 'event'> & {
  /** The id in the ledger and in the log. */
  readonly id: string
  /** 0, or a higher number after a redrive or replay. */
  readonly round: number
  /** Missing if it cannot be read, and in `processOnce`. */
  readonly event?: Event | undefined
  /** How often a queue has delivered it. Without a queue, its waits grow with its runs. */
  readonly receiveCount?: number
  readonly redriven: boolean
  /** A handler that has finished the event before writes its events and cancels again. */
  readonly eventsAgain?: boolean | undefined
  /** Only for an event at the head of a hold: its row. */
  readonly parked?: LedgerRow | undefined
}

/** One job for one event, and the time that this process has for it. */
export type Task = {
  readonly job: Job
  readonly arrival: Arrival
  readonly time: Pick<Invocation, 'lease' | 'deadline' | 'signal'> &
    Partial<Pick<Invocation, 'sleepMs' | 'isStopped' | 'onDeadline'>>
  /** Whether this process runs nothing else until the handler has ended. */
  readonly alone: boolean
  /** Other handlers have used a part of the time. So running out of time is not this one's failure. */
  readonly late?: boolean
  /** Called if the handler has used a part of the time. */
  readonly onTimeUsed?: () => void
  /** Called if the handler ignores its time limit. The attempt then ends, and the caller must deal with what still runs. */
  readonly onIgnored?: (running: Promise<unknown>) => void
  /** Called right before each request that would mark the event as handled. A consumer then claims the next job early. */
  readonly onFinishing?: () => void
  /** Hands over the early claim of this task, once. Undefined if the row has to be claimed as usual. */
  readonly takeEarlyClaim?: () => Promise<EarlyClaim | undefined>
}

/** Whether an event is forgotten. `denied`: the role may not read that. */
export type Tombstone = { readonly status: 'none' | 'forgotten' | 'denied' } | Unavailable

/** The responses that a task got before its turn. Without `tombstone`, the attempt reads it. */
export type EarlyClaim = { readonly outcome: ClaimOutcome; readonly tombstone?: Tombstone }

/** A task whose row this process has claimed. Every outcome must be stored with `endAttempt`. */
export type Attempt = Task & {
  readonly status: 'begun'
  readonly claim: Claim
  /** Adds the event, the handler and the number of the attempt to each line. */
  readonly logger: Logger
  /** The id of which the idempotency key is made. */
  readonly knownAs: string
}

export type Retry = {
  readonly status: 'retry'
  /** In ms since 1970. */
  readonly due: number
  /** `stored`: this attempt has stored a failure or a wait. `row`: the row did not allow a run. `page`: more pages follow. */
  readonly because: 'stored' | 'row' | 'pause' | 'ledger' | 'turn' | 'page'
}

export type TaskOutcome =
  /** There is nothing left to do. The event was handled now, or was done or dead before. */
  | { readonly status: 'handled' | 'done' | 'dead' }
  | Retry
  /** Its process crashed or was blocked before, so it may only run alone. */
  | { readonly status: 'suspect' }
  /** Make the event a dead letter, then mark the row as dead. */
  | { readonly status: 'exhausted'; readonly exhausted: Exhausted }

export function claimRequest({ job, arrival, time, alone }: Task): ClaimRequest {
  const { name, maxAttempts, backoff, holds, version } = job
  const { id, round, event, parked, groupId, sentAt, sequenceNumber } = arrival
  const about = { event: event && nameEvent(event), groupId, sentAt, sequenceNumber }
  const rules = { maxAttempts, backoff, holds, version, early: isEarlyDeadLetterJob(job), rate: rateOf(job) }
  return { id, name, round, lease: time.lease, alone, parked, about, life: event?.life, ...rules }
}

export const rateOf = (job: Job): ClaimRequest['rate'] => (job.kind === 'run' ? job.rate : undefined)

/** Such a job waits for nothing: not for its row to be due, a pause, or the answer whether the event is forgotten. */
export function isEarlyDeadLetterJob(job: Job): boolean {
  return job.kind === 'give-up' && job.early === true
}
