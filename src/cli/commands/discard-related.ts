import { isOutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/members.ts'
import { pluralize, shellQuote } from '../../base/words.ts'
import { type EventList, stopListed } from '../../ops/dead-letters/discard-listed.ts'
import { stopFanOut } from '../../ops/dead-letters/discard-related.ts'
import type { StopScope } from '../../ops/dead-letters/stop-pass.ts'
import type { DiscardRelatedSummary, StopFanOutResult } from '../../ops/dead-letters/stop-summary.ts'
import { type EventRef, isTooLong } from '../../ops/find/find-event.ts'
import { isInLedger } from '../../ops/find/identify-event.ts'
import { separatorIn, splitIds } from '../../ops/find/pasted-id.ts'
import { oneId, resolveIdsToChange } from '../../ops/find/resolve-ids.ts'
import type { SearchOptions } from '../../ops/find/search.ts'
import { countsText } from '../../ops/format.ts'
import { valuesOf } from '../../ops/one-or-many.ts'
import { FILTER_NAMES, type Filter } from '../../ops/selection.ts'
import { checkSystem, type OutboxSystem } from '../../ops/system.ts'
import { createTally, type Tally } from '../../ops/tally.ts'
import { undefinedIfEmpty } from '../../ops/unchecked.ts'
import { type ConfirmFlags, operatorName } from '../command.ts'
import { searchOptions } from '../event-name.ts'
import { explainError } from '../explain-error.ts'
import type { FoundSystem } from '../find-system.ts'
import { withoutLineEnd } from '../flags.ts'
import { withResumption } from '../held-groups.ts'
import { type Io, showProgress, usageError } from '../io.ts'
import { addYes, type Block, notChecked, type Report, truncatedList, verbatim } from '../report.ts'
import { describeTarget, printTarget, withTarget } from '../target.ts'

type Options = Filter &
  ConfirmFlags & { readonly all?: true; readonly cause?: string; readonly scan?: boolean; readonly json?: boolean }

/** Runs `discard <id>...` with `--related` or `--unfinished`, which discard events in every unfinished state. */
export async function stopReport(
  { system, target, systemFlags }: Pick<FoundSystem, 'system' | 'target' | 'systemFlags'>,
  scope: StopScope,
  args: readonly string[],
  options: Options,
  io: Io,
): Promise<Report> {
  const { reason, yes = false } = options
  const other = [...FILTER_NAMES, 'cause' as const, 'all' as const].find(
    (flag) => flag !== 'handler' && options[flag] !== undefined,
  )
  if (other !== undefined) throw usageError(`--${scope} cannot be combined with --${other}. Only --handler narrows it.`)
  if (args.flatMap(splitIds).length === 0)
    throw usageError(`--${scope} needs at least one event id, or a source and a key. Nothing was discarded.`)
  if (reason === undefined) throw usageError(NEEDS_REASON)

  const search = searchOptions(io, options)
  const named = await readArguments(system, args, search)
  if (yes) printTarget(io, target)

  const progress = showProgress(io, 'ids' in named ? 'events read' : 'effects read')
  const [handler] = valuesOf(options.handler)
  const request = {
    ...search,
    by: operatorName(options.by, io),
    reason,
    dryRun: !yes,
    onProgress: progress.seen,
    ...omitUndefined({ handler }),
  }

  const stopped = await withResumption(io, { systemFlags, takesParked: true }, (resumption) => {
    const stopping: Promise<StopFanOutResult> =
      'ids' in named
        ? stopListed(system, named, request, resumption, scope)
        : stopFanOut(system, named, request, resumption, scope)
    return stopping.finally(progress.end)
  }).catch((error: unknown) => {
    if (isOutboxError(error, 'INVALID_SETTING') && args.flatMap(splitIds).some(separatorIn))
      throw usageError(`${error.message} ${ONE_ID_EACH}`)

    // Rethrowing makes the CLI exit with code 2, which means "nothing was changed". That is correct for a dry run or
    // invalid input. After any other error with --yes, some events may already be discarded, so print the error here
    // and exit with 1.
    if (!yes || io.signal.aborted || isOutboxError(error, 'INVALID_SETTING')) throw error
    const risk = scope === 'related' ? 'The fan-out might still be running.' : 'Some of the events might still run.'
    io.err(`error: ${explainError(error)} ${risk} Run the same command again.\n`)
  })
  if (stopped === undefined) return { ok: false }

  const { summary, work } = stopped
  const json =
    scope === 'related' ? summary : { ...summary, ...omitUndefined({ handled: undefinedIfEmpty(stopped.handled) }) }
  return {
    json: withTarget(json, target, tallyOf(summary)),
    text: [describeTarget(target, yes ? createTally() : tallyOf(work)), describeStop(stopped, scope, yes, handler)],
    hints: [
      options.json && followUpWarning(stopped, yes),
      summary.missing?.some(separatorIn) && ONE_ID_EACH,
      handler?.includes(',') && 'A handler has no comma in its name. For several, run the command once for each.',
    ],
    ok: summary.stopped,
  }
}

/** One argument is an id or its first characters, unless it holds a pasted list. Two can be a source and a key. */
async function readArguments(
  system: OutboxSystem,
  args: readonly string[],
  search: SearchOptions,
): Promise<EventRef | EventList> {
  const [first = '', second = ''] = args
  if (args.length === 2 && args.includes('')) throw usageError('An id, source or key cannot be empty.')
  if (args.length === 2 && !isTooLong(first, second))
    return { ids: args, pair: { source: first, key: withoutLineEnd(second) } }
  if (args.length > 1) return { ids: args }
  if (splitIds(first).length > 1 && !(await isInLedger(checkSystem('discard', system), first))) return { ids: args }
  return { id: oneId(await resolveIdsToChange(system, args, search)) }
}

function tallyOf({ counts }: Pick<DiscardRelatedSummary, 'counts'>): Tally {
  const tally = createTally()
  for (const [handler, states] of Object.entries(counts))
    for (const [state, rows] of Object.entries(states)) tally.add(handler, state, rows)
  return tally
}

const ONE_ID_EACH = 'Give each id as one argument or line, without quotes, commas or other columns.'

export const NEEDS_REASON = 'discard needs --reason. Say why you discard these events. The reason is recorded.'

/** A follow-up event with a key or a timer name is stored once, even if wanted events have asked for it too. */
function followUpWarning({ followUps }: StopFanOutResult, isDone: boolean): Block {
  return (
    Object.keys(followUps).length > 0 &&
    `! Follow-up events ${isDone ? 'were' : 'would be'} discarded too: ${countsText(followUps)}. An event that you keep may depend on one, for example if that has a key or a timer name.`
  )
}

function idLines(ids: readonly string[] = []): Block {
  return truncatedList(ids, (first) => first.map((id) => verbatim(`  ${shellQuote(id)}`)))
}

/** `--handler` names one handler, or a consumer with all of its handlers. */
function describeHandlers(selected: string | undefined): string {
  if (selected === undefined) return 'at least one handler'
  return selected.includes('/') ? selected : `at least one handler of ${selected}`
}

function describeStop(
  result: StopFanOutResult,
  scope: StopScope,
  isDone: boolean,
  selected: string | undefined,
): Block {
  const { summary, work, events, handled } = result
  const { missing, warnings = [] } = summary
  const { effects, precautions = 0, running, spared = {}, woken, leftover, withoutHandler, problems = [] } = summary
  const rows = summary.rows - precautions
  const would = isDone ? '' : 'would be '

  const sentences = [
    scope === 'related' &&
      `The ${events === 1 ? 'event has' : `${pluralize(events, 'event')} have`} ${pluralize(effects, 'effect')}${isDone ? '' : ' so far'}.`,
    rows === 0 && precautions > 0
      ? 'No unfinished work was found to discard.'
      : `${pluralize(rows, 'row')} ${would}discarded, one for each event and handler.`,
    precautions > 0 &&
      `${pluralize(precautions, rows > 0 ? 'more row' : 'row')} ${would}closed only as a precaution, for handlers that could still get these events, for example after a deployment.`,
  ]

  return [
    rows > 0 && `Types: ${countsText(work.types)}.`,
    events > 0 && sentences.filter(Boolean).join(' '),
    scope === 'unfinished' && rows > 0 && 'Follow-up events are left alone.',
    followUpWarning(result, isDone),
    handled.length > 0 && [
      `! ${pluralize(handled.length, 'event was', 'events were')} already handled by ${describeHandlers(selected)}. Discarding does not undo that work, or stop a replay of it that is already queued:`,
      idLines(handled),
    ],
    isDone &&
      rows > 0 &&
      warnings.length === 0 &&
      'Their messages leave the queue without a run when they are next received. During a pause, they stay. Until they have left, `status` counts them, and new events under their rate limit can wait behind them.',
    isDone &&
      running > 0 &&
      `! ${pluralize(running, 'handler was', 'handlers were')} running. Such a handler can no longer commit, but may still make its call.`,
    Object.entries(spared).map(([handler, states]) => `Left alone in ${handler}: ${countsText(states)}.`),
    woken !== undefined && `${pluralize(woken, 'held group continues', 'held groups continue')}.`,
    leftover !== undefined &&
      `${pluralize(leftover, 'message')} in the dead-letter queues could not be read or deleted. The next redrive or discard deletes those of these events.`,
    withoutHandler !== undefined &&
      `! ${pluralize(withoutHandler, 'unfinished event has', 'unfinished events have')} no known handler. A new handler that is not declared can still run such an event. Pause its consumer, and run this again after that consumer has received a message. Then resume it.`,
    notChecked(summary),
    [...warnings, ...problems].map((text) => `! ${text}`),
    missing && ['Not found:', idLines(missing)],
    !isDone && summary.rows > 0 && addYes(),
  ]
}
