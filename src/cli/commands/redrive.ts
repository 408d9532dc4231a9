import type { Command } from 'commander'
import { HANDLER, omitUndefined } from '../../base/options.ts'
import { commandLine, pastable } from '../../ops/command-line.ts'
import { actOnSelection, type RedriveOutcome, type RedriveSummary } from '../../ops/dead-letters/redrive.ts'
import { resolveIdsToChange } from '../../ops/find/resolve-ids.ts'
import { ambiguousText } from '../../ops/find/short-prefix.ts'
import { readPauses } from '../../ops/pause/pause.ts'
import type { Filter } from '../../ops/selection.ts'
import { valuesOf } from '../../ops/several.ts'
import { type HandlerCounts, itemState } from '../../ops/stored-messages/dead-item.ts'
import { checkSystem, covers, type OutboxSystem } from '../../ops/system.ts'
import { addOne, createTally, type Tally } from '../../ops/tally.ts'
import { matchConsumer } from '../../ops/wiring/consumer-of.ts'
import { count, countsText, groupText, lettersText, shellWord } from '../../ops/words.ts'
import { type ActFlags, addActOptions, describeEarlyEnd, operatorName, STOPPED, systemCommand } from '../command.ts'
import { SCAN_HELP, searchOptions } from '../event-name.ts'
import { perSecondOf } from '../flags.ts'
import { withResumption } from '../held-groups.ts'
import { type Io, showProgress, usageError } from '../io.ts'
import { type Block, entries, firstOf, notChecked, toPaste } from '../report.ts'
import { addFilter, causeOption, filterHints, filterOf, lastOf, onlyQueuedNotes, readCause } from '../selections.ts'
import { announce, describeTarget, isLeftAlone, withTarget } from '../target.ts'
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
    summary: 'give dead letters up, or stop a fan-out (needs --yes)',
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
      const cause = await readCause(system, options, io, 'change')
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
        (resumption) => actOnSelection(name, system, request, { resumption }).finally(progress.end),
      ).catch((error: unknown) => reportPart(io, error, outcomes, done))
      if (summary === undefined) return { ok: false }
      const left = name === 'redrive' && !isNarrowed ? 'dead again' : 'not selected'
      // `left` counts the dead letters that did not match the selection. If the user gave ids, the other dead letters
      // were never read, so there is nothing to count: report 0.
      const counts = { ...summary, left: ids === undefined ? summary.left - totalOf(summary.spared) : 0 }
      const advice = [
        ...(summary.warnings ?? []).map((warning) => `! ${warning}`),
        summary.notes,
        outcomes.length === 0 && counts.left > 0 && `Nothing matches. ${SEE_ALL}`,
        name === 'discard' &&
          !retrying &&
          !summary.spared &&
          summary.missing &&
          'For an event that is retrying or waiting, add --retrying.',
        name === 'discard' &&
          !summary.spared &&
          summary.missing &&
          'For an event that is only queued, or to stop its effects, add --related.',
        onlyQueuedNotes(summary.onlyQueued),
        ...sparedNotes(summary.spared, ids !== undefined),
        summary.woken !== undefined && `${count(summary.woken, 'held group goes', 'held groups go')} on.`,
        ...(name === 'redrive'
          ? await pauseNotes(
              system,
              outcomes.map(({ handler }) => as ?? handler),
            )
          : []),
      ]
      const tally = tallyOf(outcomes)
      const text = [
        firstOf(outcomes, (first) => describeOutcomes(first, done)),
        name === 'redrive' && describeOrder(outcomes, { as, consumers: system.consumers }),
        !yes && describeTypes(outcomes),
        describeTarget(target, tally),
        sentence(counts, yes ? done : `would be ${done}`, left),
        queueNotes(summary),
        summary.missing?.map((id) => `! No selected dead letter has the id ${shellWord(id)}.`),
        advice,
        notChecked(summary),
      ]
      const hints = [
        ambiguous.map((text) => `! ${ambiguousText(text)}`),
        !summary.aborted && filterHints(filter, outcomes, lists),
        summary.missing?.some((id) => id.includes(',')) && IDS_WITH_COMMA,
      ]
      const isWhole = ids === undefined ? summary.hidden === 0 : summary.missing === undefined
      const isElsewhere = outcomes.length === 0 && valuesOf(filter.handler).some((one) => isLeftAlone(target, one))
      const ok = isWhole && summary.kept === 0 && !isElsewhere && ambiguous.length === 0
      return {
        json: { ...withTarget(summary, target, tally), outcomes },
        text,
        hints,
        remarks: summary.aborted && STOPPED,
        ok,
      }
    },
  )
  addFilter(command.argument('[id...]', 'event ids, or their first characters'), lists)
    .addOption(causeOption(command))
    .option('--all', 'all dead letters')
    .option('--scan', SCAN_HELP)
  if (name === 'discard') {
    command
      .option('--related', 'one event and all its effects, also those that are queued or scheduled')
      .option('--retrying', 'also events that are running, retrying, waiting or redriven')
      .option('--parked', 'also events that are parked in a held group')
    return addActOptions(command)
  }
  command
    .option('--as <consumer/handler>', 'the new name of --handler, if it was renamed')
    .option('--per-second <events>', 'at most this many events per second')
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

/**
 * For a dry run, counts the selected events by type. The list of events is cut off after 50, so without these counts
 * the operator could miss that the filter matches more than intended.
 */
function describeTypes(outcomes: readonly RedriveOutcome[]): Block {
  const types = new Map<string, number>()
  for (const { type = 'unknown', outcome } of outcomes) if (outcome === 'planned') addOne(types, type)
  return types.size > 0 && `Types: ${countsText(Object.fromEntries(types))}.`
}

function totalOf(counts: HandlerCounts = {}): number {
  return Object.values(counts)
    .flatMap((states) => Object.values(states))
    .reduce((sum, events) => sum + events, 0)
}

/**
 * Describes the events that matched the selection but that `discard` skipped, because they are not dead letters (for
 * example, they are still being retried). Also names the flag that would discard them too.
 */
function sparedNotes(spared: HandlerCounts = {}, byId: boolean): readonly string[] {
  return Object.entries(spared).flatMap(([handler, states]) =>
    Object.entries(states).map(([state, events]) => {
      const forParked = byId ? `--handler ${shellWord(handler)}` : '--parked'
      return `Left alone in ${handler}: ${count(events, `${state} event`)}. To discard ${events === 1 ? 'it' : 'them'} too, add ${state === 'parked' ? forParked : '--retrying'}.`
    }),
  )
}

function describeOutcomes(outcomes: readonly RedriveOutcome[], done: string): Block {
  const lines = outcomes.map(({ id, handler, reason, outcome, note, pages }) => {
    const failure = pages === undefined ? reason : `goes on with page ${pages + 1}, after: ${reason}`
    return {
      cells: [shellWord(id), handler, outcome === 'done' ? done : outcome],
      text: note === undefined ? failure : outcome === 'kept' ? note : `${note}. Last failure: ${failure}`,
    }
  })
  return entries(['event', 'handler', 'outcome'], lines)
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

/**
 * What is needed to suggest a `replay` command after a redrive: the consumers, and the handler's new name from `--as`,
 * if any.
 */
type Repair = Pick<OutboxSystem, 'consumers'> & { readonly as: string | undefined }

const NAMED_GROUPS = 5

export function describeOrder(outcomes: readonly RedriveOutcome[], repair: Repair): Block {
  const late = outcomes.filter(({ overtaken }) => overtaken !== undefined)
  const groups = new Map(late.toReversed().map((one) => [JSON.stringify([one.handler, one.source, one.group]), one]))
  const sent = new Set(outcomes.map(({ id }) => id))
  const heads = new Set(outcomes.flatMap(({ behind }) => (behind === undefined || sent.has(behind) ? [] : [behind])))
  const stillParked = (id: string): string =>
    `! Parked events do not run before ${shellWord(id)}. Redrive or discard that dead letter.`
  const blocked = new Map(outcomes.flatMap((one) => (one.queuedBehind ? [[one.queuedBehind.id, one] as const] : [])))
  const behindWaiting = ({ queuedBehind, ...one }: RedriveOutcome): string =>
    `! ${shellWord(one.id)} goes to the end of its group, behind ${shellWord(queuedBehind?.id ?? '')}, which is waiting in ${queuedBehind?.handler}. If that event waits for this one, neither runs. See "A redrive waits behind a later event" in the runbook.`
  return [
    firstOf([...blocked.values()], (first) => first.map(behindWaiting), NAMED_GROUPS),
    firstOf([...groups.values()], (first) => describeOvertaken(first, repair), NAMED_GROUPS),
    firstOf([...heads], (first) => first.map(stillParked), NAMED_GROUPS),
  ]
}

/**
 * Warns that a redriven event runs after newer events of its group, and so may overwrite newer state. Returns one
 * warning per group, followed by advice on how to repair that state.
 */
function describeOvertaken(outcomes: readonly RedriveOutcome[], repair: Repair): Block {
  if (outcomes.length === 0) return ''
  const warning = (one: RedriveOutcome): string =>
    `! Later events of ${groupText(one)} ${one.overtaken === 'yes' ? 'were handled or are on their way' : 'may have been handled'}, so this redrive can overwrite a newer state.`
  const advice = 'If the handler keeps only the latest state, discard the dead letter instead'
  const replayable = outcomes.filter((one) => one.overtaken !== 'unknown' && (repair.as ?? one.handler) !== 'worker')
  if (replayable.length === 0) return [outcomes.map(warning), `${advice}, or write that state again afterwards.`]
  const replays = replayable.flatMap((one) => replayOf(one, repair) ?? [])
  const sentences = [
    `${advice}. Do not replay for a handler that charges, sends or adds: a replay runs finished events again, so it would do that twice.`,
    replayable.length < outcomes.length &&
      'For a worker, and for events that only may have been handled, do not replay: write that state again.',
    `Only for a handler that keeps the latest state, you can also redrive and then replay the group${replays.length > 0 ? ':' : '.'}`,
  ]
  return [outcomes.map(warning), sentences.filter(Boolean).join(' '), replays.map((replay) => toPaste(replay))]
}

/**
 * Builds the `replay` command for the group of a redriven event. `replay` needs a handler name, so this returns
 * undefined if the dead letter has none. Examples are an event that the relay could not send, and a message that SQS
 * itself moved to the DLQ.
 */
function replayOf(outcome: RedriveOutcome, { as, consumers }: Repair): string | undefined {
  const { source = '', group = '' } = outcome
  const handler = as ?? outcome.handler
  if (!HANDLER.test(handler)) return undefined
  const own = consumers.find(({ deadLetterQueueUrl }) => deadLetterQueueUrl === outcome.queueUrl)
  const into = matchConsumer(consumers, { name: handler }).status === 'unknown' ? own?.name : undefined
  return commandLine('replay', [], { source, group, handler, into, again: true })
}

function sentence(
  { done, planned, counts, kept, left, cleared, aborted }: RedriveSummary,
  word: string,
  leftWord: string,
): string {
  const parts = [
    `${lettersText(done + planned, counts)} ${word}`,
    kept > 0 && `${kept} kept`,
    left > 0 && `${left} ${leftWord}`,
    cleared !== undefined && `${count(cleared, 'copy', 'copies')} of resolved ones deleted`,
    aborted && 'stopped before the end',
  ]
  return `${parts.filter(Boolean).join('; ')}.${planned > 0 ? ' Add --yes to do it.' : ''}`
}
