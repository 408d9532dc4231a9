import { omitUndefined } from '../../base/members.ts'
import type { WORST_FIRST } from '../../ops/status/severity.ts'

/** One line of the status banner: a root cause, together with its symptoms. */
export type RootCause = {
  readonly mood: 'bad' | 'warning'
  readonly text: string
  /** The handlers' error message, and the id of one event that failed with it. `hasOthers`: not all events have it. */
  readonly failure?: { readonly text: string; readonly example: string; readonly hasOthers?: true }
  /** When the problem began, in epoch milliseconds. */
  readonly since?: number
  /** The individual problems and affected handlers that this line summarizes. */
  readonly details: readonly string[]
  /**
   * The suggested next step: a console screen, a CLI command without the `dynamodb-outbox` prefix, or advice as text.
   */
  readonly next: { readonly screen: Screen } | { readonly command: string } | { readonly advice: string }
  /** The command of the AWS CLI that prints the log, if `text` says to read it and the function is known. */
  readonly shell?: string
  /** Under `dev`: an event whose run is slow, and what that run has printed so far. */
  readonly run?: { readonly id: string; readonly output: string }
}

export type Screen = '/verify' | '/dead-letters' | '/retries'

/** A line of the banner, with the facts that decide its position and its symptoms. The browser does not get these. */
export type RankedLine = RootCause & {
  readonly rank: (typeof WORST_FIRST)[number]
  /** The number of affected events. Among lines of the same `rank`, the one with more events comes first. */
  readonly events?: number
  /** The names of the handlers and consumers whose events this problem holds up in their queues. */
  readonly delays?: readonly string[]
}

/** Returns the `since` of a line that covers all of these: the earliest one, if any has one. */
export function earliest(all: readonly { readonly since?: number }[]): Pick<RootCause, 'since'> {
  const times = all.flatMap(({ since }) => since ?? [])
  return omitUndefined({ since: times.length === 0 ? undefined : times.reduce((first, one) => Math.min(first, one)) })
}
