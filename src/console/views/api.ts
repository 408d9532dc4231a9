import type { ConsumerOutline } from '../../deployment/declaration.ts'
import type { NewEvent } from '../../event/event.ts'
import type { Rate } from '../../ledger/ledger-row.ts'
import type { DeadLetters } from '../../ops/dead-letters/list-dead-letters.ts'
import type { Finding } from '../../ops/doctor/deployment.ts'
import type { GroupRef } from '../../ops/find/find-event.ts'
import type { Names } from '../../ops/letters/dead-item.ts'
import type { MapConsumer, MapHandler, SystemMap } from '../../ops/map/system-map.ts'
import type { RetryList } from '../../ops/show/list-retries.ts'
import type { EventView } from '../../ops/show/show-event.ts'
import type { GroupView } from '../../ops/show/show-group.ts'
import type { OutboxStatus, Pulse } from '../../ops/status/status.ts'
import type { ScanEstimate } from '../../ops/store/scan.ts'
import type { MaybeUnchecked } from '../../ops/unchecked.ts'
import type { CommitResult } from '../../outbox/commit.ts'
import type { Cause } from './causes.ts'
import type { HandlerResult } from './describe-state.ts'
import type { VerifyRun } from './verify-runs.ts'

export type About = {
  /** The command that serves the console. Only `dev` allows changes. */
  readonly mode: 'dev' | 'console'
  /** The name of the outbox, or the paths of the handlers' modules. */
  readonly title: string
  /** The CLI flags that select this outbox. The console appends them to the commands that it suggests. */
  readonly options: string
}

/** One invocation of the function for an event, in `dev`. */
export type HandlerRun = {
  /** When the invocation started, in epoch milliseconds. */
  readonly at: number
  /** How long it took. */
  readonly ms: number
  /** The text that the handlers printed. */
  readonly output: string
  /** The error if no handler could report one, because the module did not load or the process crashed. */
  readonly error?: string
  /** The result and duration of each handler that ran. */
  readonly handlers: readonly (HandlerResult & { readonly ms?: number })[]
}

/** A module that `dev` runs. `error`: why its current code does not load. */
export type DevFile = {
  readonly name: string
  readonly file: string
  readonly outline?: ConsumerOutline
  readonly error?: string
}

/** The extra data and actions that the console has under `dev`. */
export type DevTools = {
  readonly files: () => readonly DevFile[]
  /** The invocations for an event, the latest first. */
  readonly runs: (id: string) => readonly HandlerRun[]
  /** Returns the events that were not delivered, because no consumer subscribes to their type. */
  readonly unhandled: () => readonly { readonly id: string; readonly type: string }[]
  readonly send: (event: NewEvent) => Promise<CommitResult>
  /** Runs a retrying or waiting event immediately, skipping the rest of its delay. */
  readonly retry: (id: string) => Promise<void>
}

/** An event in a list. Times are in epoch milliseconds. */
export type EventLine = Names & {
  readonly id: string
  /** The state of the outbox row. `waiting` means scheduled. */
  readonly state: string
  /**
   * The state to display. It is derived from the machine-readable field `handled`, or from `state` if that is absent.
   */
  readonly stateName: string
  readonly created?: number
  /** When a scheduled event is sent. */
  readonly due?: number
  readonly timer?: string
  /** The worst state of its handlers, if it is known. */
  readonly handled?: string
  /** Why it is dead or retrying, if that is known. */
  readonly failure?: string
}

export type CountedEvent = Names & Pick<EventLine, 'id' | 'stateName' | 'failure'>

/** Events with the same type and state. */
export type EventKind = {
  readonly type?: string
  readonly stateName: string
  readonly count: number
  /**
   * The most frequent errors, each with an example event. `differs` is true if the grouped messages vary in ids or
   * numbers.
   */
  readonly failures: readonly {
    readonly text: string
    readonly count: number
    readonly example: string
    readonly differs: boolean
  }[]
  /** How many events have an error that is not listed in `failures`. */
  readonly otherFailures: number
  /** The first 50 events with this type and state. */
  readonly examples: readonly (Names & { readonly id: string })[]
}

export type EventList = MaybeUnchecked & {
  readonly events: readonly EventLine[]
  readonly more: boolean
  /** For a search: counts of all matches by type and state, including those omitted from `events`. */
  readonly kinds?: readonly EventKind[]
  /** For a search: true if a limit was reached, so that some events were not searched. */
  readonly isCut?: boolean
}

/** Counts of the related events (causes and follow-up events) that the timeline omits. */
export type ChainSummary = {
  readonly kinds: readonly EventKind[]
  /** How many events were counted but not read. Their own follow-up events are unknown. */
  readonly unread: number
  /** The chain has more events than were counted. */
  readonly isCut: boolean
  /** True if some of the unread events could be dead or retrying. */
  readonly mayHideFailures: boolean
  /** The id of the event that caused the timeline's first event. */
  readonly earlier?: string
}

/** A timeline entry: a handler attempt or an operator action. */
export type Step = Pick<HandlerResult, 'failure' | 'committed'> & {
  readonly at: number
  readonly state: string
  readonly text: string
  /** Set if the handler commits its work in pages. If one invocation commits several, `committed` is the last page. */
  readonly hasPages?: true
  /** Set if this step is an operator action, such as a redrive. */
  readonly isAct?: true
  readonly ms?: number
  readonly stack?: readonly string[]
  readonly output?: string
}

export type HandlerStory = Pick<HandlerResult, 'name' | 'state' | 'stateName' | 'text'> & {
  readonly nextAt?: number
  /** The rate limit that the handler is waiting for. */
  readonly turn?: Rate
  /** Why the handler is waiting without having failed: `turn` for a rate limit, or `page` between two pages of work. */
  readonly planned?: 'turn' | 'page'
  /** The handler's total number of runs. Present only if `steps` does not list them all. */
  readonly runs?: number
  /** The cursor for the handler's next page of work. Present only if the event's data was requested. */
  readonly cursor?: string
  /** The oldest first. */
  readonly steps: readonly Step[]
}

/** One event in the timeline, with its full history. */
export type EventStory = EventLine & {
  readonly depth: number
  readonly writtenBy?: string
  /** The steps that belong to no handler, such as changes to the outbox row. */
  readonly steps: readonly Step[]
  readonly handlers: readonly HandlerStory[]
}

export type EventDetails = EventView & {
  readonly runs: readonly HandlerRun[]
  /**
   * The events to show in detail: the related events that `summary` does not count, or one page of `chain`, or only
   * this event.
   */
  readonly timeline: readonly EventStory[]
  readonly summary?: ChainSummary
  /**
   * True if the event has many follow-up events, or a handler that works in pages. `/api/totals` counts the follow-up
   * events.
   */
  readonly isFanOut: boolean
  /** Messages that explain why the event has not been sent, and which pauses may delay it. */
  readonly notes: readonly string[]
}

export type { MapConsumer, MapHandler, SystemMap }

/** The response type of each endpoint under `/api`. */
export type Answers = {
  readonly about: About
  readonly pulse: Pulse
  readonly status: OutboxStatus & { readonly causes: readonly Cause[] }
  readonly map: SystemMap
  readonly events: EventList
  readonly event: EventDetails
  readonly totals: Pick<EventView, 'totals' | 'unchecked'>
  readonly group: GroupView
  readonly groups: MaybeUnchecked & { readonly groups: readonly GroupRef[] }
  readonly retries: RetryList
  readonly timers: EventList
  readonly 'dead-letters': DeadLetters
  readonly findings: { readonly findings?: readonly Finding[] }
  readonly verify: { readonly run?: VerifyRun }
  readonly 'verify-estimate': { readonly estimate?: ScanEstimate }
  /** Only in `dev`: the latest event of a type, or else the latest that the app has sent. Empty if there is none. */
  readonly 'last-event': {
    readonly type?: string
    readonly source?: string
    readonly group?: string
    readonly data?: unknown
  }
}
