import type { Heartbeat } from '../../table/heartbeat.ts'
import type { PauseState } from '../pause/pause.ts'
import type { QueueDepth } from '../store/sqs-queues.ts'
import type { Failures } from './failures.ts'
import type { LimitStatus } from './limits.ts'
import type { Verified } from './verified.ts'

export type RowCount = {
  readonly count: number
  /** Whether there are more rows than `count`. */
  readonly capped: boolean
  /** The age of the oldest row, in ms. Absent if there are no rows. */
  readonly oldestMs?: number
  /** How long the most overdue row is past its time, in ms. Absent if none is, and for dead rows. */
  readonly overdueMs?: number
}

/** The part of the status that is cheap enough to read every few seconds. */
export type Pulse = {
  /** When it was read, in ms since 1970. */
  readonly at: number
  /** The last run of the sweeper in each Region, `agoMs` ago. Empty if no sweeper has ever run. */
  readonly sweepers: readonly (Heartbeat & { readonly region: string; readonly agoMs: number })[]
  readonly consumers: readonly {
    readonly name: string
    readonly queue: QueueDepth
    readonly deadLetters: QueueDepth
  }[]
}

export type StatusFacts = Pulse &
  Failures & {
    readonly pending: RowCount
    /** Scheduled rows: their `deliverAt` has not come. `nextAt`: the earliest one, in ms since 1970. */
    readonly waiting: Omit<RowCount, 'oldestMs'> & { readonly nextAt?: number }
    /** @deprecated Use `workers`. */
    readonly pull?: readonly (RowCount & { readonly source: string })[]
    /** Rows that wait for workers, for each of `workerSources`, and for other sources that were found. */
    readonly workers: readonly (RowCount & { readonly source: string })[]
    readonly dead: RowCount
    /** The handlers that are known to have a rate limit, each with its backlog. Absent if there are none. */
    readonly limits?: readonly LimitStatus[]
    readonly pauses: readonly PauseState[]
    /** Only if the outbox has `verify: true`, and its verifier has run. */
    readonly verified?: Verified
  }

/** Consumers can share a queue, so each one counts once. This also runs in the browser. */
export function messagesIn(queues: readonly QueueDepth[]): number {
  const distinct = new Map(queues.map(({ queueUrl, visible, inFlight }) => [queueUrl, visible + inFlight]))
  return [...distinct.values()].reduce((sum, messages) => sum + messages, 0)
}
