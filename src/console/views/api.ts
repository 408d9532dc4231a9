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
  /** The page can change something only in `dev`. */
  readonly mode: 'dev' | 'console'
  /** The name of the outbox, or the paths of the handlers' modules. */
  readonly title: string
  /** The command-line options that select this outbox, for the commands that the page shows. */
  readonly options: string
}

/** One invocation of the function for an event, in `dev`. */
export type HandlerRun = {
  /** When it started, in ms since 1970. */
  readonly at: number
  /** How long it took. */
  readonly ms: number
  /** The text that the handlers printed. */
  readonly output: string
  /** The error if no handler could report one, because the module did not load or the process crashed. */
  readonly error?: string
  /** The results of the handlers that ran, each with its own time. */
  readonly handlers: readonly (HandlerResult & { readonly ms?: number })[]
}

/** A module that `dev` runs. `error`: why its current code does not load. */
export type DevFile = {
  readonly name: string
  readonly file: string
  readonly outline?: ConsumerOutline
  readonly error?: string
}

/** What the page can see and do in `dev`. */
export type DevTools = {
  readonly files: () => readonly DevFile[]
  /** The invocations for an event, the latest first. */
  readonly runs: (id: string) => readonly HandlerRun[]
  /** The events that no consumer has got. */
  readonly unhandled: () => readonly { readonly id: string; readonly type: string }[]
  readonly send: (event: NewEvent) => Promise<CommitResult>
  /** Runs a retrying or waiting event now, not at its next time. */
  readonly retry: (id: string) => Promise<void>
}

/** An event in a list. Times are in ms since 1970. */
export type EventLine = Names & {
  readonly id: string
  /** Of its row: `waiting` means scheduled. */
  readonly state: string
  /** The name of `handled`, or else of `state`, for people. Those two keep their values for programs. */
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
  /** The most frequent errors, each with an event that has it. `differs`: the others have other ids or numbers in it. */
  readonly failures: readonly {
    readonly text: string
    readonly count: number
    readonly example: string
    readonly differs: boolean
  }[]
  /** How many events have other errors. */
  readonly otherFailures: number
  /** The first 50. */
  readonly examples: readonly (Names & { readonly id: string })[]
}

export type EventList = MaybeUnchecked & {
  readonly events: readonly EventLine[]
  readonly more: boolean
  /** Of a search: counts all that it has found, also the events that are not listed. */
  readonly kinds?: readonly EventKind[]
  /** Of a search: there are events that it has not looked at. */
  readonly isCut?: boolean
}

/** The events of a chain that its timeline leaves out. */
export type ChainSummary = {
  readonly kinds: readonly EventKind[]
  /** So many were not read, so their own effects are not known. */
  readonly unread: number
  /** The chain has more events than were counted. */
  readonly isCut: boolean
  /** Events that were not read may be dead or retrying. */
  readonly mayHideFailures: boolean
  /** The cause of the first event of the timeline. */
  readonly earlier?: string
}

/** An attempt of a handler, or an act of an operator. */
export type Step = Pick<HandlerResult, 'failure' | 'committed'> & {
  readonly at: number
  readonly state: string
  readonly text: string
  /** The handler writes pages. One invocation can write several. Then `committed` is the last of them. */
  readonly hasPages?: true
  /** An operator did it. */
  readonly isAct?: true
  readonly ms?: number
  readonly stack?: readonly string[]
  readonly output?: string
}

export type HandlerStory = Pick<HandlerResult, 'name' | 'state' | 'stateName' | 'text'> & {
  readonly nextAt?: number
  /** The rate limit that it waits for. */
  readonly turn?: Rate
  /** It waits without a failure: for a rate limit, or between two pages. */
  readonly planned?: 'turn' | 'page'
  /** How often it has run. Only if `steps` lacks some runs. */
  readonly runs?: number
  /** Where its next page begins. Only with the event's data. */
  readonly cursor?: string
  /** The oldest first. */
  readonly steps: readonly Step[]
}

/** One event of a chain, with all that happened to it. */
export type EventStory = EventLine & {
  readonly depth: number
  readonly writtenBy?: string
  /** What happened outside of handlers. */
  readonly steps: readonly Step[]
  readonly handlers: readonly HandlerStory[]
}

export type EventDetails = EventView & {
  readonly runs: readonly HandlerRun[]
  /** Its chain without what `summary` counts, or one page of `chain`, or the event alone. */
  readonly timeline: readonly EventStory[]
  readonly summary?: ChainSummary
  /** It has many effects, or writes them in pages. The answer `totals` counts them. */
  readonly isFanOut: boolean
  /** Why it is not sent, and the pauses that it may wait for, as sentences. */
  readonly notes: readonly string[]
}

export type { MapConsumer, MapHandler, SystemMap }

/** The answers of the server, by their path under `/api`. */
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
