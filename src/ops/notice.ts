import { pastable } from './command-line.ts'

/** Something that a result tells a person, as data. Code asks for its `kind`, and never reads its text. */
export type Notice<Kind extends string = string> = {
  readonly kind: Kind
  readonly text: string
  /** A `commandLine`. The text leads up to it. */
  readonly command?: string
  /** It names a possible fault of which there is no sign. Results have it, but people are not shown it. */
  readonly isGuess?: boolean
}

/** For results that have their notices as strings. */
export function noticeText({ text, command }: Notice, systemFlags = ''): string {
  return command === undefined ? text : `${text} ${pastable(command, systemFlags)}`
}

/** Something that needs attention. */
export type Concern = {
  readonly kind:
    | 'no-sweeper'
    | 'sweeper'
    | 'overdue'
    | 'retrying'
    | 'late'
    | 'dead'
    | 'held'
    | 'paused'
    | 'queue'
    | 'filling'
    | 'stuck'
    | 'unaccounted'
    | 'unread'
  readonly text: string
  /** Only for `queue` and `stuck`: the name of the consumer. */
  readonly consumer?: string
  /** In ms since 1970. */
  readonly since?: number
  /** What to run next, without `dynamodb-outbox` in front. */
  readonly command?: string
}

/** A concern, with what the console needs to find its cause. Results leave that out. */
export type NotedConcern = Concern & { readonly about?: 'workers' | 'verifier' }
