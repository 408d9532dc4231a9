import { pathToFileURL } from 'node:url'
import { omitUndefined } from '../../base/members.ts'
import { TIMEOUT_SUFFIX, WAIT_REASON_PREFIX } from '../../base/stored-texts.ts'
import type { ErrorChain } from '../../base/thrown.ts'
import { pluralize } from '../../base/words.ts'
import type { LostWork } from '../../handler/task/local-report.ts'
import type { HandlerState } from '../../ops/planned-waits.ts'
import { failureBeforeTurn, headwayOf, plannedWait, shownRow, stateNameOfRow } from '../../ops/planned-waits.ts'
import { userFrames } from '../../ops/show/frame-text.ts'
import type { NameInHandler } from '../../ops/state-names.ts'
import type { MarkedCommit } from './commit-outcomes.ts'
import { limitText } from './limit-text.ts'

/** Describes an event's state in one handler. Shared by the terminal output of `dev` and the console. */
export type HandlerResult = Pick<HandlerState, 'name' | 'token'> & {
  readonly stateName: NameInHandler
  /** A description of the state for display. It starts with `stateName`. */
  readonly text: string
  /** `text` without its suffix "N pages written". Present only for a handler that commits a long job in pages. */
  readonly textWithoutPages?: string
  /** Why the handler failed or is waiting. Absent once it has succeeded, even if an earlier attempt failed. */
  readonly failure?: string
  readonly thrown?: ErrorChain
  /** Set if the process ended during this run. Only `dev` can know that. */
  readonly hasCrashed?: true
  /** The previous attempt's error, if the retry is now waiting for a rate limit. */
  readonly failedBefore?: string
  /** The items and events that the handler committed. Available only under `dev`. */
  readonly committed?: MarkedCommit
}

/**
 * How a Lambda invocation ended. Only `dev` can observe this. For a deployed system it is absent, so a handler that has
 * started but stored no result is assumed to be still running.
 */
export type InvocationEnd = {
  readonly timedOut: boolean
  readonly lostWork: LostWork | undefined
  /** Whether `dev` has ended it, to run newer code. */
  readonly isOutdated?: boolean
}

const LOST_WORK: Record<LostWork, string> = {
  'threw-after-commit': 'it threw after ctx.commit',
  'extra-commit': 'a second or late ctx.commit was not written',
}

export function describeState(row: HandlerState, ending?: InvocationEnd): HandlerResult {
  const { name, token, attempts, failure, errors } = row
  const state = stateNameOfRow(row)
  const { turn, pages = row.pages } = headwayOf(row)
  const written = pages === undefined ? '' : `, ${pluralize(pages, 'page')} written`
  const thrown = errors?.findLast(({ attempt }) => attempt === attempts)

  const result = (detail: string, as = state): HandlerResult => ({
    name,
    token,
    stateName: as,
    text: as + detail + written,
    ...(pages !== undefined && { textWithoutPages: as + detail }),
  })

  const why = omitUndefined({ failure, thrown })
  switch (state) {
    case 'handled':
      if (shownRow(row).declined && row.skippedFor)
        return result(` without a run, because ${row.skippedFor.join(' and ')} had finished it`)
      if (shownRow(row).declined) return result(' without a run, because `when` was false')
      return result(ending?.lostWork ? `, but ${LOST_WORK[ending.lostWork]}: this is not retried` : '')
    case 'discarded':
    case 'forgotten':
    case 'moved':
      return result(', not handled here')
    case 'redriven':
      return { ...result(', not run again yet'), ...why }
    case 'dead':
      return { ...result(`, gave up after ${pluralize(attempts, 'attempt')}`), ...why }
    case 'parked':
      return result(' in a held group')
    case 'waiting':
      if (turn !== undefined) {
        const failedBefore = failureBeforeTurn(row)
        const wait = failedBefore === undefined ? ' for its turn' : ' after a failed attempt'
        return { ...result(`${wait}: ${limitText(turn)}`), ...omitUndefined({ failedBefore }) }
      }
      if (plannedWait(row) === 'page') return result(' to run again for its next page')
      return {
        ...result(', no attempt used up'),
        ...omitUndefined({
          failure: failure?.startsWith(WAIT_REASON_PREFIX) ? failure.slice(WAIT_REASON_PREFIX.length) : failure,
        }),
      }
    case 'retrying': {
      const used =
        attempts === 0 ? 'no attempt used up' : `${pluralize(attempts, 'attempt has', 'attempts have')} failed`
      return { ...result(`, ${used}`), ...why }
    }
    case 'running':
    case 'not started':
      if (ending === undefined) return result('')
      if (ending.isOutdated) return result(' to run again with the code that you have saved', 'waiting')
      if (ending.timedOut) return { ...result(', its run timed out', 'retrying'), hasCrashed: true }
      return { ...result(' after a minute, its process crashed', 'retrying'), hasCrashed: true }
  }
}

const WORST_NAMES: readonly NameInHandler[] = [
  'dead',
  'retrying',
  'parked',
  'waiting',
  'redriven',
  'running',
  'not started',
  'moved',
  'discarded',
  'forgotten',
  'handled',
]

/** Picks the most severe entry among those of an event's handlers. It is `handled` only if all of them are. */
export function worstOf<Entry extends { readonly stateName: string }>(entries: readonly Entry[]): Entry | undefined {
  return WORST_NAMES.flatMap((worst) => entries.filter(({ stateName }) => stateName === worst))[0] ?? entries[0]
}

/** Describes an event that some handlers have handled, and others have not started. Otherwise returns undefined. */
export function progressOf(
  stateName: string,
  handlers: readonly Pick<HandlerResult, 'stateName'>[],
): string | undefined {
  const handled = handlers.filter((one) => one.stateName === 'handled').length
  return stateName === 'not started' && handled > 0 ? `${handled} of ${handlers.length} handled` : undefined
}

export function isFailed(stateName: string): boolean {
  return stateName === 'dead' || stateName === 'retrying'
}

/**
 * Returns the handler error that explains why an event has the state `stateName`. Undefined if that state involves no
 * failure.
 */
export function failureOf(results: readonly HandlerResult[], stateName: string): string | undefined {
  if (stateName === 'waiting') return results.find(({ failedBefore }) => failedBefore)?.failedBefore
  return isFailed(stateName) ? results.find((one) => one.stateName === stateName)?.failure : undefined
}

/**
 * Formats an error's stack trace and causes as lines for display. Omits this package's frames below the handler, and
 * makes paths relative to the working directory.
 */
export function stackOf(thrown: ErrorChain | undefined): readonly string[] {
  // Omit the stack of a timeout error, because it shows the timer and not the handler.
  if (thrown === undefined || thrown.message.endsWith(TIMEOUT_SUFFIX)) return []

  const here = pathToFileURL('./').href
  const at = (frame: string): string => `at ${frame.replace(here, '')}`
  const causes = thrown.causes.flatMap((cause) => [
    `caused by ${cause.name}: ${cause.message}`,
    ...userFrames(cause).map(at),
  ])
  return [...userFrames(thrown).map(at), ...causes]
}
