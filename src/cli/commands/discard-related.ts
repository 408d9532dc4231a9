import { isOutboxError } from '../../base/errors.ts'
import { omitUndefined } from '../../base/options.ts'
import {
  type DiscardRelatedSummary,
  type StopFanOutResult,
  stopFanOut,
} from '../../ops/dead-letters/discard-related.ts'
import { isGroup } from '../../ops/forget/forget.ts'
import { countsText, pluralize } from '../../ops/format.ts'
import { valuesOf } from '../../ops/one-or-many.ts'
import { FILTER_NAMES, type Filter } from '../../ops/selection.ts'
import { createTally, type Tally } from '../../ops/tally.ts'
import { type ConfirmFlags, operatorName } from '../command.ts'
import { readEventName, searchOptions } from '../event-name.ts'
import { explainError } from '../explain-error.ts'
import type { FoundSystem } from '../find-system.ts'
import { withResumption } from '../held-groups.ts'
import { type Io, showProgress, usageError } from '../io.ts'
import { type Block, notChecked, type Report } from '../report.ts'
import { describeTarget, printTarget, withTarget } from '../target.ts'

type Options = Filter & ConfirmFlags & { readonly all?: true; readonly cause?: string; readonly scan?: boolean }

/** Runs `discard <id> --related`, which discards the unfinished work of an event and of all its follow-up events. */
export async function discardRelatedReport(
  { system, target, systemFlags }: Pick<FoundSystem, 'system' | 'target' | 'systemFlags'>,
  args: readonly string[],
  options: Options,
  io: Io,
): Promise<Report> {
  const { reason, yes = false } = options
  const other = [...FILTER_NAMES, 'cause' as const, 'all' as const].find(
    (flag) => flag !== 'handler' && options[flag] !== undefined,
  )
  if (other !== undefined) throw usageError(`--related cannot be combined with --${other}. Only --handler narrows it.`)
  if (args.length === 0 || args.length > 2)
    throw usageError('--related needs one event: its id, or its source and key. For several, run it once for each.')
  if (reason === undefined) throw usageError(NEEDS_REASON)
  const search = searchOptions(io, options)
  const ref = await readEventName(system, args, {}, search, 'change')
  if (isGroup(ref)) throw usageError('--related needs one event, not a group.')
  if (yes) printTarget(io, target)
  const progress = showProgress(io, 'effects read')
  const request = {
    ...search,
    by: operatorName(options.by, io),
    reason,
    dryRun: !yes,
    onProgress: progress.seen,
    ...omitUndefined({ handler: valuesOf(options.handler)[0] }),
  }
  const stopped = await withResumption(io, { systemFlags, takesParked: true }, (resumption) =>
    stopFanOut(system, ref, request, resumption).finally(progress.end),
  ).catch((error: unknown) => {
    // Rethrowing makes the CLI exit with code 2, which means "nothing was changed". That is correct for a dry run or
    // invalid input. After any other error with --yes, some events may already be discarded, so print the error here
    // and exit with 1.
    if (!yes || io.signal.aborted || isOutboxError(error, 'INVALID_SETTING')) throw error
    io.err(`error: ${explainError(error)} The fan-out might still be running. Run the same command again.\n`)
  })
  if (stopped === undefined) return { ok: false }
  const { summary, work } = stopped
  return {
    json: withTarget(summary, target, tallyOf(summary)),
    text: [describeTarget(target, yes ? createTally() : tallyOf(work)), describeStop(stopped, yes)],
    ok: summary.stopped,
  }
}

function tallyOf({ counts }: Pick<DiscardRelatedSummary, 'counts'>): Tally {
  const tally = createTally()
  for (const [handler, states] of Object.entries(counts))
    for (const [state, rows] of Object.entries(states)) tally.add(handler, state, rows)
  return tally
}

export const NEEDS_REASON = 'discard needs --reason. Say why you discard these events. The reason is recorded.'

function describeStop({ summary, work }: StopFanOutResult, isDone: boolean): Block {
  const { effects, precautions = 0, running, spared = {}, woken, leftover, withoutHandler, problems = [] } = summary
  const rows = summary.rows - precautions
  const would = isDone ? '' : 'would be '
  const sentences = [
    `The event has ${pluralize(effects, 'effect')}${isDone ? '' : ' so far'}.`,
    rows === 0 && precautions > 0
      ? 'No unfinished work was found to discard.'
      : `${pluralize(rows, 'row')} ${would}discarded, one for each event and handler.`,
    precautions > 0 &&
      `${pluralize(precautions, rows > 0 ? 'more row' : 'row')} ${would}closed only as a precaution, for handlers that could still get these events, for example after a deployment.`,
  ]
  return [
    rows > 0 && `Types: ${countsText(work.types)}.`,
    sentences.filter(Boolean).join(' '),
    isDone &&
      rows > 0 &&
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
    problems.map((problem) => `! ${problem}`),
    !isDone && summary.rows > 0 && 'Add --yes to do it.',
  ]
}
