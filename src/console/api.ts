import type { DeadLetters } from '../ops/dead-letters/list-dead-letters.ts'
import type { Finding } from '../ops/doctor/deployment.ts'
import type { RowSummary } from '../ops/inspect/row-summary.ts'
import type { EventView } from '../ops/inspect/show-event.ts'
import type { OutboxStatus, Pulse } from '../ops/inspect/status.ts'
import type { HandlerResult } from './describe-state.ts'

export type About = {
  /** The page can change something only in `dev`. */
  readonly mode: 'dev' | 'console'
  /** The name of the outbox, or the path of the handler's module. */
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
  /** The results of the handlers that ran. */
  readonly handlers: readonly HandlerResult[]
}

/** An event in a list. */
export type EventLine = Pick<RowSummary, 'id' | 'type' | 'source' | 'key' | 'state' | 'created'> & {
  /** What its handlers did last, in `dev`. */
  readonly handled?: string
}

export type EventDetails = EventView & { readonly runs: readonly HandlerRun[] }

/** The answers of the server, by their path under `/api`. */
export type Answers = {
  readonly about: About
  readonly pulse: Pulse
  readonly status: OutboxStatus
  readonly events: { readonly events: readonly EventLine[]; readonly more: boolean }
  readonly event: EventDetails
  readonly 'dead-letters': DeadLetters
  readonly findings: { readonly findings?: readonly Finding[] }
}
