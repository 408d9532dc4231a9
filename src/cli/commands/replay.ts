import type { Command } from 'commander'
import { omitUndefined } from '../../base/options.ts'
import { isSmallTable } from '../../ops/find/search.ts'
import { type ReplayOptions, type ReplaySummary, replay } from '../../ops/replay/replay.ts'
import { checkReplay } from '../../ops/replay/replay-options.ts'
import type { ScanEstimate } from '../../ops/store/scan.ts'
import { checkSystem } from '../../ops/system.ts'
import { createTally } from '../../ops/tally.ts'
import { count, scanText, time } from '../../ops/words.ts'
import { addActOptions, operatorName, systemCommand } from '../command.ts'
import { collect, perSecondOf } from '../flags.ts'
import { type Io, showProgress } from '../io.ts'
import { consentToScan } from '../render.ts'
import { describeNotSent, describePlanned, nameOfReason } from '../render-replayed.ts'
import { readReplayNames } from '../replay-names.ts'
import { type Block, exact, notChecked, printToStderr } from '../report.ts'
import { unmatchedHints } from '../selections.ts'
import { announce, describeTarget, withTarget } from '../target.ts'
import { timeOption } from '../time-option.ts'

type Options = {
  readonly source?: readonly string[]
  readonly handler: readonly string[]
  readonly into?: string
  readonly missing?: boolean
  readonly type?: readonly string[]
  readonly group?: readonly string[]
  readonly withEvents?: boolean
  readonly withDiscarded?: boolean
  readonly from?: string
  readonly to?: string
  readonly perSecond?: string
  readonly again?: boolean
  readonly scan?: boolean
  readonly yes?: boolean
  readonly by?: string
  readonly reason?: string
}

/**
 * Creates the `replay` command. By default it only estimates the cost. With `--scan` it counts the events, and with
 * `--yes` it sends them. Named events are always read.
 */
export function replayCommand(io: Io): Command {
  const about = {
    name: 'replay',
    summary: 'send delivered events again to one consumer (needs --yes)',
    examples: [
      'replay 3fa9c1d2 7be04a11 --handler a/b',
      'replay shop order/17 order/21 --handler a/b',
      'replay --source shop --handler stats/count',
      'replay --source shop --handler stats/count --scan',
      'replay --source shop --from 2026-01-01 --handler a/b',
      'replay --source shop --group customer-7 --handler a/b',
      'replay --source shop --missing --handler a/b',
    ],
  }
  const command = systemCommand<Options>(
    { ...about, changes: true, ignores: ['--worker-source', '--ledger-table'] },
    io,
    async ({ system, target, options, args }) => {
      const { scan = false, yes = false } = options
      const names = await readReplayNames(checkSystem('replay', system), args, options)
      const selection = { ...selectionOf(io, options), ...names }
      const isNamed = names.events !== undefined
      if (yes && exactTimes(selection) !== '') io.err(`If it is interrupted, continue${exactTimes(selection)}.\n`)
      const consent = consentToScan(io)
      let estimate: ScanEstimate | undefined
      const progress = showProgress(io, 'rows read')
      const tally = createTally()
      const request: ReplayOptions = {
        ...selection,
        by: operatorName(options.by, io),
        ...omitUndefined({
          reason: options.reason,
          again: options.again,
          missing: options.missing,
          withEvents: options.withEvents,
          withDiscarded: options.withDiscarded,
        }),
        dryRun: !yes,
        onEstimate: (given) => {
          if (isNamed) return scan ? consent(given) : isSmallTable(given)
          estimate = given
          return (scan || yes) && consent(given)
        },
        signal: io.signal,
        onProgress: progress.seen,
        // With --yes, print warnings immediately, so that the operator can still abort with Ctrl-C.
        onWarning: (warning) => yes && printToStderr(io, `! ${warning}`),
        onCounted: (repeated) => printToStderr(io, repeated > 0 && repeatWarning(repeated)),
        onSent: ({ handler, state }) => tally.add(handler, state === 'none' ? 'new' : state),
      }
      checkReplay(checkSystem('replay', system), request)
      if (yes) announce(io, target)
      const summary = await replay(system, request).finally(progress.end)
      const plan = scan || yes ? undefined : estimate
      const { whole, ended, tooOld, leftBecause, life, before, events } = summary
      const isLeft = leftBecause?.refused || events?.some(({ outcome }) => outcome === 'left')
      const isDone = whole && ended === undefined && !tooOld && !isLeft
      const asked = { ...selection, yes, isNamed, again: options.again === true }
      return {
        json: { ...withTarget(summary, target, tally), life, before, events, estimate: plan },
        text: [
          plan === undefined ? describeSummary(summary, asked) : describePlan(plan, options),
          summary.warnings?.map((warning) => `! ${warning}`),
          describeTarget(target, tally),
          notChecked(summary),
        ],
        hints: unmatchedHints(summary.unmatched ?? {}, 'repeat'),
        ok: isDone || plan !== undefined,
      }
    },
  )
    .argument('[name...]', 'only these events: their ids, or a source and then keys')
    .option('--source <source>', 'all events of this source; can be repeated', collect)
    .requiredOption('--handler <consumer/handler...>', 'the handlers that run again', collect)
    .option('--into <consumer>', 'the consumer that gets them; default: the one with the handlers')
    .option('--missing', 'skip events that the handlers have finished, as after a purge')
    .option('--type <type>', 'only events of this type; can be repeated', collect)
    .option('--group <group>', 'only this group, without a scan; can be repeated', collect)
    .option('--from <time>', 'only events created since then, such as 2026-01-31T12:00Z or 2h')
    .option('--to <time>', 'only events created before then; default: now')
    .option('--per-second <events>', 'at most this many events per second', '100')
    .option('--with-events', 'handlers write their follow-up events again')
    .option('--with-discarded', 'also events that you have discarded')
    .option('--again', 'repeat a replay that has ended, or run a named event once more')
    .option('--scan', 'read the table, to count the events or to find ids')
  return addActOptions(command)
}

function selectionOf(io: Io, { source, into, type, group, from, to, perSecond }: Options) {
  const times = {
    from: from === undefined ? undefined : timeOption(io, '--from', from),
    to: to === undefined ? undefined : timeOption(io, '--to', to),
  }
  return omitUndefined({ source, type, group, consumer: into, perSecond: perSecondOf(perSecond), ...times })
}

function describePlan(estimate: ScanEstimate, { missing }: Options): Block {
  const costs = `${scanText(estimate)}, on demand ${priceOf(estimate)} in us-east-1`
  const what = `A replay reads the whole table, and then the selected events${missing ? '' : ', once to count and once to send'}: ${costs}. This assumes that all rows are selected. DynamoDB updates the size of a table only every six hours.`
  return [
    what,
    !missing && `! Events that a handler has finished will commit again. ${COUNTS_TWICE}`,
    'Nothing was read yet, and nothing changed. Next, add:',
    exact('  --scan   to read the table and count the events'),
    exact('  --yes    to read the table and send the events'),
  ]
}

const COUNTS_TWICE =
  'A handler that adds, such as one that takes stock or charges, then counts twice. To send only what is not finished, use --missing.'

function repeatWarning(repeated: number): string {
  return `! ${count(repeated, 'finished event')} will commit again. ${COUNTS_TWICE}`
}

const DOLLARS_PER_MILLION_READ_UNITS = 0.125

function priceOf({ readUnits }: ScanEstimate): string {
  const dollars = (readUnits * DOLLARS_PER_MILLION_READ_UNITS) / 1e6
  return dollars < 0.01 ? 'less than $0.01' : `$${dollars.toFixed(2)}`
}

type Asked = Pick<ReplayOptions, 'from' | 'to'> & Readonly<Record<'yes' | 'isNamed' | 'again', boolean>>

function describeSummary(summary: ReplaySummary, asked: Asked): Block {
  const {
    replayed,
    notTaken = 0,
    repeated,
    left,
    leftBecause = {},
    events = [],
    tooOld = 0,
    otherTypes,
    mayRepeatEvents,
    whole,
    ended,
  } = summary
  if (ended !== undefined)
    return `The same replay ended at ${time(ended)}. Add --again to repeat it: its events then run once more.`
  const reasons = Object.entries(leftBecause).map(([reason, events]) => `${events} ${nameOfReason(reason)}`)
  const skipped = new Set(events.flatMap(({ id, outcome }) => (outcome === 'skipped' ? [id] : []))).size
  const parts = [
    `${count(replayed - notTaken, 'event')} ${asked.yes ? 'replayed' : 'would be replayed'}`,
    ...(skipped > 0 ? [`${skipped} skipped`] : []),
    ...(left > 0 ? [`${left} left out: ${reasons.join(', ')}`] : []),
    ...(tooOld > 0 ? [`${tooOld} left out: too old for the ledger`] : []),
  ]
  return [
    !asked.yes && repeated && repeatWarning(repeated),
    `${parts.join('; ')}.${asked.yes || (asked.isNamed && replayed === 0) ? '' : ' Add --yes to do it.'}`,
    summary.resumed &&
      `${count(summary.resumed, 'event has', 'events have')} unfinished pages. The handler continues with the next page, and does not write the earlier pages again.`,
    notTaken > 0 &&
      `Not counted: ${count(notTaken, 'event')} of types that the handlers did not take when they last ran. The consumer gets them too, and drops them. To send fewer, add --type.`,
    describePlanned(events, replayed - notTaken),
    asked.isNamed &&
      !asked.yes &&
      repeated &&
      '`ctx.idempotencyKey` stays the same, so a provider that still remembers the key returns its old response.',
    asked.isNamed ? describeNotSent(events, asked) : adviseOnLeft(summary),
    otherTypes &&
      `Skipped, because the handlers did not take these types when they last ran: ${otherTypes.map((type) => JSON.stringify(type)).join(', ')}. If they take one now, name it with --type.`,
    mayRepeatEvents &&
      `The ledger may have forgotten ${count(mayRepeatEvents, 'event')}. For these, the handlers write their follow-up events again.${asked.isNamed ? '' : ' To leave these events out, set a later --from.'}`,
    !whole && `The replay is not complete. Run the command again${exactTimes(asked)} to continue.`,
  ]
}

function adviseOnLeft({ discarded, leftBecause = {} }: ReplaySummary): Block {
  return [
    Object.entries(discarded ?? {}).map(
      ([name, events]) => `${name} does not get ${count(events, 'discarded event')}.`,
    ),
    (discarded ?? leftBecause.discarded) && 'To send discarded events too, replay with --with-discarded.',
    leftBecause.expired &&
      'Expired events are left out at the start of a group: later ones may be deleted already, and the handler would end with an old state.',
    leftBecause.dead && 'Send dead letters with `redrive`.',
    leftBecause.pending && 'Pending events were left out, because they are not delivered yet. `status` shows why.',
  ]
}

/**
 * Formats `--from` and `--to` as absolute times, for the command that resumes an interrupted replay. A replay resumes
 * only if its time range is the same. A relative time such as `2h` would give a different range in the next run, and so
 * start a new replay.
 */
function exactTimes({ from, to }: Pick<Asked, 'from' | 'to'>): string {
  const flags = Object.entries(omitUndefined({ from, to })).map(
    ([name, at]) => `--${name} ${new Date(at).toISOString()}`,
  )
  return flags.length === 0 ? '' : ` with ${flags.join(' ')}`
}
