import type { Fault, Outage, Role } from '../simulator/faults.ts'
import type { HintPlan } from '../simulator/hints.ts'

/**
 * A plan is the complete input of one run: the same plan always gives the same run. fast-check generates plans, and
 * shrinks a failing one by removing list elements, so no element may depend on another.
 */
export type Plan = {
  /** Determines all random values, such as latencies, transaction durations and read lag. 0 turns randomness off. */
  readonly seed: number
  readonly phases: readonly Phase[]
  readonly faults: readonly Fault[]
  /** The clock skew of each role's processes, in seconds. */
  readonly skews: Readonly<Partial<Record<Role, number>>>
  readonly stream: StreamPlan
  /** How the relay's hand-over and wake-up queues behave. Default: the relay has no such queues. */
  readonly hints?: HintPlan
  /**
   * Each script lists what a handler does in successive runs for one event. Each event and handler gets a random one.
   */
  readonly scripts: readonly (readonly Act[])[]
  /** For how many seconds from the start of each phase `q2.fifo` rejects events with the trait `refused`. */
  readonly refusesFor: number
  /** The queues' visibility timeout, in seconds. At 20, it can expire while a handler is still running. */
  readonly visibility: number
  /** The maximum number of concurrent invocations of each consumer. */
  readonly concurrency: number
  /** The maximum number of messages in a consumer's batch, from 1 to 10. */
  readonly batch: number
}

export type StreamPlan = {
  readonly shards: number
  /** `drops` is the fraction of stream records that are lost, and `doubles` the fraction that are delivered twice. */
  readonly drops: number
  readonly doubles: number
  readonly shuffled: boolean
}

/** A phase runs its steps under faults. Then the faults stop, the system recovers, and the final checks run. */
export type Phase = {
  readonly steps: readonly Step[]
  readonly outages: readonly Outage[]
  /** How long faults and outages continue after the last step. Default: four minutes. */
  readonly faultsMs?: number | undefined
  /** The idle time after the phase's work is done, in seconds. Outbox rows whose TTL has passed are then deleted. */
  readonly rest: number
  /** If true, the operator does not redrive dead outbox rows during recovery. The last phase ignores this. */
  readonly keepsDead: boolean
}

/** When a step starts, in seconds from the start of its phase. */
type At = { readonly at: number }

export type EventType = 'one' | 'two' | 'both'

export type Step = At &
  (
    | {
        readonly do: 'auto'
        readonly group: string
        readonly count: number
        readonly type: EventType
        readonly trait?: Trait | undefined
      }
    /**
     * Writes events whose sequence numbers are the versions of an item, which the transaction updates conditionally.
     */
    | { readonly do: 'numbered'; readonly group: string; readonly count: number; readonly type: EventType }
    /** Like `numbered`, but writes one event and adds 2 to the version, so the sequence numbers have gaps. */
    | { readonly do: 'sparse'; readonly group: string; readonly type: EventType }
    /**
     * Writes an event that skips a sequence number. Within five seconds, another producer writes the skipped number.
     */
    | { readonly do: 'late'; readonly group: string; readonly type: EventType }
    | {
        readonly do: 'keyed'
        readonly key: string
        /** The event's data. Reusing a key with different data is a conflict, and with the same data a duplicate. */
        readonly content: number
        readonly type: EventType
        readonly onExisting: 'cancel' | 'commit'
        readonly trait?: Trait | undefined
      }
    /** Sends a transaction whose condition always fails. Its event must never be stored or delivered. */
    | { readonly do: 'doomed'; readonly key: string }
    /**
     * Writes an event with a key, and an item that can be created only once. A repeat must be reported as a duplicate.
     */
    | { readonly do: 'job'; readonly key: string }
    /** Writes `count` ungrouped events in one transaction, so that the relay needs several SQS batches. */
    | { readonly do: 'many'; readonly key: string; readonly count: number }
    /**
     * Writes more events to a group than the relay reads at once. The first goes to both queues, and the rest to one.
     */
    | { readonly do: 'mixed'; readonly group: string }
    /**
     * Writes a large backlog to a group, and drops its stream records. With `sparse`, the sequence numbers have gaps.
     */
    | { readonly do: 'flood'; readonly group: string; readonly sparse: boolean }
    /**
     * Sets `count` timers in a group, which are due in `seconds`. If `isNamed`, the first replaces the group's named
     * timer.
     */
    | {
        readonly do: 'timers'
        readonly group: string
        readonly count: number
        readonly type: EventType
        readonly seconds: number
        readonly isNamed: boolean
      }
    | { readonly do: 'redrive-rows' }
    | { readonly do: 'redrive-messages' }
    | { readonly do: 'redrive-by-hand' }
    /** Delivers all stream records again, like a new event source mapping that starts at `TRIM_HORIZON`. */
    | { readonly do: 'replay-stream' }
    /** Resends the SQS message of an event that was already handled. */
    | { readonly do: 'send-again' }
    | { readonly do: 'foreign-region'; readonly key: string }
  )

/** `follow`: the event's handler commits a follow-up event. `refused`: `q2.fifo` rejects the event for a while. */
export type Trait = 'follow' | 'refused' | 'malformed'

/** What a handler does in one run. `handlers.ts` implements each act. */
export type Act =
  | 'ok'
  | 'throw'
  | 'permanent'
  | 'busy'
  | 'hang'
  | 'die'
  | 'slow'
  | 'commit-throw'
  | 'commit-swallow'
  | 'commit-unawaited'
  | 'commit-late'
  | 'commit-after'
  | 'own-condition'

export const MAX_ATTEMPTS = 3

/** The queues to which each event type is routed. */
export const ROUTES: Readonly<Record<string, readonly string[]>> = {
  one: ['q1.fifo'],
  two: ['q2.fifo'],
  both: ['q1.fifo', 'q2.fifo'],
  follow: ['q2.fifo'],
}

export const CONSUMERS = [
  { name: 'a', queue: 'q1.fifo' },
  { name: 'b', queue: 'q2.fifo' },
] as const

/**
 * Each consumer has both handlers for every type. `commit` uses `ctx.commit`, and `plain` calls an external service.
 */
export const HANDLERS = ['commit', 'plain'] as const
