import type { Backoff } from '../base/backoff.ts'
import type { Clock } from '../base/clock.ts'
import type { Logger, MetricKey, Telemetry } from '../base/telemetry.ts'
import type { Message } from '../consumer/message.ts'
import type { Event } from '../event/event.ts'
import type { ClaimRequest, Exhausted } from '../ledger/decide-claim.ts'
import type { Ledger } from '../ledger/ledger.ts'
import type { Ordered } from '../ledger/open-index.ts'
import type { Committer } from '../outbox/commit.ts'
import type { HandlerContext } from './handler.ts'
import type { Invocation } from './invocation.ts'
import type { Reporter } from './local-report.ts'

export type RunDependencies = {
  readonly ledger: Ledger
  readonly outbox?: Committer | undefined
  readonly clock: Clock
  readonly logger: Logger
  readonly telemetry: Telemetry
  readonly report?: Reporter | undefined
  readonly logErrorMessages?: boolean | undefined
}

/** One handler to run for one event, with its own row in the ledger. */
export type Job = {
  /** `consumer/handler`, the row's sort key. */
  readonly name: string
  readonly maxAttempts: number
  readonly backoff: Backoff
  readonly run: (context: HandlerContext) => Promise<unknown>
  /**
   * Only set if the handler is missing. Then this is counted when the event fails, because a deployment should fix it.
   */
  readonly metric?: MetricKey
  /** After a dead letter, the later events of its group are parked. */
  readonly holds?: boolean
  /** The version of the consumer, for a new ledger row. */
  readonly version?: string
  /** An event that is deeper in its chain becomes a dead letter. */
  readonly maxDepth?: number | undefined
  /** The round to run in, if it is not that of the message. */
  readonly round?: number
}

export type HandlerRun = Pick<Message, 'id' | 'round' | 'receiveCount'> &
  Pick<ClaimRequest, 'parked' | 'early'> &
  Omit<Ordered, 'event'> &
  Pick<Invocation, 'lease' | 'deadline' | 'signal'> & {
    readonly job: Job
    readonly event?: Event | undefined
    readonly redriven: boolean
    /** A handler that has finished the event before writes its events and cancels again. */
    readonly eventsAgain?: boolean | undefined
    /** Other handlers have used a part of the time. So running out of time is not this one's failure. */
    readonly late?: boolean
    /** Whether this process runs nothing else until the handler has ended. */
    readonly alone: boolean
  }

export type RunOutcome =
  /** There is nothing left to do. The event was handled now, or was done or dead before. */
  | { readonly status: 'handled' | 'done' | 'dead' }
  /** The event failed or has to wait. Try again at `due`, in ms since 1970. */
  | { readonly status: 'retry'; readonly due: number }
  /** Its process crashed before, so it may only run alone. */
  | { readonly status: 'suspect' }
  /** Copy the event to the dead-letter queue, then mark the row as dead. */
  | { readonly status: 'exhausted'; readonly exhausted: Exhausted }
