import type { Command } from 'commander'
import { HANDLER, omitUndefined } from '../../base/options.ts'
import { pastable } from '../../ops/command-line.ts'
import { actOnSelection, type RedriveOutcome } from '../../ops/dead-letters/redrive.ts'
import { resolveCausesToRedrive, resolveIdsToChange } from '../../ops/find/resolve-ids.ts'
import { ambiguousText } from '../../ops/find/short-prefix.ts'
import { readPauses } from '../../ops/pause/pause.ts'
import { FILTER_NAMES, type Filter } from '../../ops/selection.ts'
import { valuesOf } from '../../ops/several.ts'
import { type DeadItem, type HandlerCounts, itemState } from '../../ops/stored-messages/dead-item.ts'
import { checkSystem, covers, type OutboxSystem } from '../../ops/system.ts'
import { createTally, type Tally } from '../../ops/tally.ts'
import { lettersText, shellWord } from '../../ops/words.ts'
import { type ActFlags, addActOptions, describeEarlyEnd, operatorName, STOPPED, systemCommand } from '../command.ts'
import { SCAN_HELP, searchOptions } from '../event-name.ts'
import { perSecondOf } from '../flags.ts'
import { withResumption } from '../held-groups.ts'
import { type Io, showProgress, usageError } from '../io.ts'
import {
  deadNames,
  describeOutcomes,
  describeTypes,
  describeVerdict,
  orderWarnings,
  sparedNotes,
} from '../render-redriven.ts'
import { finalReport, notChecked, printToStderr, toPaste } from '../report.ts'
import { addFilter, causeOption, filterHints, filterOf, lastOf, onlyQueuedNotes, readCause } from '../selections.ts'
import { announce, describeLeftAlone, describeTarget, isLeftAlone, withTarget } from '../target.ts'
import { queueNotes, SEE_ALL } from './dead-letters.ts'
import { discardRelatedReport, NEEDS_REASON } from './discard-related.ts'

type Options = Filter &
  ActFlags & {
    readonly all?: true
    readonly cause?: string
    readonly related?: boolean
    readonly as?: string
    readonly perSecond?: string
    readonly retrying?: boolean
    readonly parked?: boolean
    readonly scan?: boolean
  }

const COMMANDS = {
  redrive: {
    done: 'redriven',
    lists: 'repeat',
    summary: 'send dead letters again (needs --yes)',
    examples: [
      'redrive 3fa9c1',
      'redrive --handler shop/mail --per-second 20 --yes',
      'redrive --group customer-9 --yes',
    ],
  },
  discard: {
    done: 'discarded',
    lists: 'one-by-one',
    summary: 'discard dead letters, or stop a fan-out (needs --yes)',
    examples: [
      'discard 3fa9c1 --reason "a test"',
      'discard --handler shop/mail --reason "a test"',
      'discard 3fa9c1 --related --reason "wrong campaign"',
    ],
  },
} as const

const IDS_WITH_COMMA = 'A comma is part of an id. For several, put spaces between them.'

/** Creates the command `redrive` or `discard`. */
export function redriveCommand(io: Io, name: keyof typeof COMMANDS): Command {
  const { done, lists, ...about } = COMMANDS[name]
  const command = systemCommand<Options>(
    { name, ...about, changes: true },
    io,
    async ({ system, target, systemFlags, options, args }) => {
      if (options.related) return discardRelatedReport({ system, target, systemFlags }, args, options, io)
      const { all, as, retrying, parked, reason, yes = false } = options
      const renamed = as === undefined ? undefined : lastOf(io, 'handler', valuesOf(options.handler))
      if (as !== undefined && !(HANDLER.test(as) && HANDLER.test(renamed ?? '')))
        throw usageError('--as needs both names in full: --handler <consumer>/<old name> --as <consumer>/<new name>.')
      const filter = filterOf({ ...options, ...omitUndefined({ handler: renamed }) })
      const isNarrowed = args.length + Object.keys(filter).length > 0 || options.cause !== undefined
      if (!isNarrowed && !all)
        throw usageError(
          `Select dead letters by id, --handler, --failure, --group or --all. To see them: ${pastable('dead-letters', systemFlags)}`,
        )
      if (name === 'discard' && reason === undefined) throw usageError(NEEDS_REASON)
      const perSecond = perSecondOf(options.perSecond)
      const ambiguous: string[] = []
      const ids =
        args.length === 0
          ? undefined
          : await resolveIdsToChange(system, args, searchOptions(io, options), (text) => ambiguous.push(text))
      const cause = await readCause(
        system,
        options,
        io,
        name === 'redrive' ? resolveCausesToRedrive : resolveIdsToChange,
      )
      if (yes) announce(io, target)
      // If the user typed id prefixes, print the full ids in case the command must be run again. An interrupted
      // `discard` may have discarded a dead letter without releasing the events that wait behind it. A second run
      // releases them, but it needs the full id, because a prefix may no longer find a discarded event.
      if (yes && name === 'discard' && ids?.some((id) => args.some((typed) => id !== typed && id.startsWith(typed))))
        io.err(`If it is interrupted, run it again with: ${ids.map(shellWord).join(' ')}\n`)
      const outcomes: RedriveOutcome[] = []
      const progress = showProgress(io, cause === undefined ? 'dead letters read' : 'effects and dead letters read')
      const request = {
        select: { ...filter, ...omitUndefined({ ids, cause, all }) },
        by: operatorName(options.by, io),
        ...omitUndefined({ reason, as, retrying, parked, perSecond }),
        dryRun: !yes,
        signal: io.signal,
        onProgress: progress.seen,
        onOutcome: (outcome: RedriveOutcome) => outcomes.push(outcome),
      }
      const summary = await withResumption(
        io,
        { systemFlags, takesParked: parked === true || ids !== undefined },
        (resumption) =>
          actOnSelection(name, system, request, { resumption, ...(yes && { onUncertain: warnOfRepeats(io) }) }).finally(
            progress.end,
          ),
      ).catch((error: unknown) => reportPart(io, error, outcomes, done))
      if (summary === undefined) return { ok: false }
      const left = name === 'redrive' && !isNarrowed ? 'dead again' : 'not selected'
      // `left` counts the dead letters that did not match the selection. If the user gave ids, the other dead letters
      // were never read, so there is nothing to count: report 0.
      const counts = { ...summary, left: ids === undefined ? summary.left - totalOf(summary.spared) : 0 }
      const isRedrive = name === 'redrive'
      const missing = summary.missing ?? []
      const hints = [
        ...ambiguous.map((text) => `! ${ambiguousText(text)}`),
        !summary.aborted && filterHints(filter, outcomes, lists),
        missing.some((id) => id.includes(',')) && IDS_WITH_COMMA,
      ]
      const handlers = outcomes.map(({ handler }) => as ?? handler)
      const tally = tallyOf(outcomes)
      const text = finalReport({
        verdict: describeVerdict(counts, yes ? done : `would be ${done}`, left),
        list: [
          describeOutcomes(outcomes, done),
          describeTypes(outcomes),
          describeTarget({ ...target, leftAlone: [] }, yes ? createTally() : tally),
          summary.notes,
        ],
        dangers: [
          ...(summary.warnings ?? []).map((warning) => `! ${warning}`),
          ...(isRedrive ? orderWarnings(outcomes) : []),
        ],
        warnings: [
          describeLeftAlone(target),
          onlyQueuedNotes(summary.onlyQueued),
          ...(isRedrive && !summary.aborted ? await pauseNotes(system, handlers) : []),
          missing.map(
            (id) => `! ${summary.aborted ? 'Stopped before' : 'No selected dead letter has the id'} ${shellWord(id)}.`,
          ),
          !options.json && hints,
          queueNotes(summary),
          notChecked(summary),
          sparedNotes(summary.spared, ids !== undefined),
        ],
        next: !summary.aborted && [
          outcomes.length === 0 && counts.left > 0 && `Nothing matches. ${SEE_ALL}`,
          !isRedrive &&
            !summary.spared &&
            missing.length > 0 && [
              !retrying && 'For an event that is retrying or waiting, add --retrying.',
              'For an event that is only queued, or to stop its effects, add --related.',
            ],
          summary.planned > 0 && 'Add --yes to do it.',
          isRedrive && summary.done > 0 && toPaste('dead-letters', 'Next: '),
        ],
      })
      const isWhole = ids === undefined ? summary.hidden === 0 : summary.missing === undefined
      const isElsewhere = outcomes.length === 0 && valuesOf(filter.handler).some((one) => isLeftAlone(target, one))
      const ok = isWhole && summary.kept === 0 && !isElsewhere && ambiguous.length === 0
      return {
        json: { ...withTarget(summary, target, tally), outcomes },
        text,
        hints: options.json && hints,
        remarks: summary.aborted && STOPPED,
        ok,
      }
    },
  )
  const filters = FILTER_NAMES.filter((flag) => name === 'discard' || flag !== 'type')
  addFilter(command.argument('[id...]', 'event ids, or their first characters'), lists, filters)
    .addOption(causeOption(command))
    .option('--all', 'select all dead letters')
    .option('--scan', SCAN_HELP)
  if (name === 'discard') {
    command
      .option('--related', 'discard one event and all its effects, including queued and scheduled ones')
      .option('--retrying', 'also discard events that are running, retrying, waiting or redriven')
      .option('--parked', 'also discard events that are parked in a held group')
    return addActOptions(command)
  }
  command
    .option('--as <consumer/handler>', 'the new name of --handler, if it was renamed')
    .option('--per-second <events>', 'send at most this many events per second')
  return addActOptions(command)
}

/**
 * Handles an error during a redrive or discard. If some dead letters were already processed, prints the error and their
 * number. Otherwise rethrows, so that the CLI exits with code 2 ("nothing was changed").
 */
function reportPart(io: Io, error: unknown, outcomes: readonly RedriveOutcome[], done: string): undefined {
  const finished = outcomes.filter(({ outcome }) => outcome === 'done')
  if (finished.length === 0) throw error
  const letters = lettersText(finished.length, tallyOf(finished).counts())
  io.err(`${describeEarlyEnd(io, error)} Before that: ${letters} ${done}.\n`)
}

function tallyOf(outcomes: readonly RedriveOutcome[]): Tally {
  const tally = createTally()
  for (const one of outcomes) if (one.outcome !== 'kept') tally.add(one.handler, itemState(one))
  return tally
}

function totalOf(counts: HandlerCounts = {}): number {
  return Object.values(counts)
    .flatMap((states) => Object.values(states))
    .reduce((sum, events) => sum + events, 0)
}

/** Names each event whose call may have succeeded, before it is sent. The final report lists only the first events. */
function warnOfRepeats(io: Io): (item: DeadItem) => void {
  let isFirst = true
  return (item) => {
    if (isFirst) printToStderr(io, '! About to send these again, although an earlier call may have succeeded:')
    isFirst = false
    io.err(`  ${shellWord(item.id)}  ${deadNames(item)}\n`)
  }
}

/**
 * Warns about redriven events whose handler is paused. A failure to read the pauses is ignored, because the redrive has
 * already happened.
 */
async function pauseNotes(system: OutboxSystem, handlers: readonly string[]): Promise<readonly string[]> {
  const pauses = await readPauses(checkSystem('redrive', system), new Set()).catch(() => [])
  return pauses
    .filter(({ name }) => handlers.some((handler) => covers(name, handler)))
    .map(({ name }) => `! ${name} is paused. Redriven events wait until the pause ends.`)
}
