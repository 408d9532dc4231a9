import { omitUndefined } from '../../base/members.ts'
import { pluralize } from '../../base/words.ts'
import { durationText, formatDuration, formatTime, scanText } from '../../ops/format.ts'
import { PER_SECOND } from '../../ops/pace.ts'
import type { DiscardedEvent } from '../../ops/replay/find-missing.ts'
import type { ReplayOptions } from '../../ops/replay/replay.ts'
import { isKept, type ObservedSummary } from '../../ops/replay/replay-summary.ts'
import { WRITTEN_AGAIN } from '../../ops/replay/warnings/follow-ups.ts'
import type { ScanEstimate } from '../../ops/store/scan.ts'
import { isSmallTable } from '../../ops/store/scan-plan.ts'
import { addYes, type Block, finalReport, notChecked, verbatim } from '../report.ts'
import { describeNotSent, describePlanned, KEPT, nameOfReason } from './render-replayed.ts'
import { adviseOnDiscarded } from './send-discarded.ts'

type Run = {
  readonly request: ReplayOptions
  /** Set if the command has only estimated the scan. */
  readonly plan: ScanEstimate | undefined
  /** The warnings that were printed before the first event was sent. */
  readonly said: ReadonlySet<string>
  readonly hints: readonly string[]
  /** The notices about what the replay leaves out, unless they were already printed. */
  readonly notices: Block
  readonly continuation: Block
  readonly hasMissing: boolean
  readonly discarded: readonly DiscardedEvent[]
  readonly coverage: Block
  readonly target: Block
}

/** The final report of `replay`. */
export function describeReplay(
  summary: ObservedSummary,
  { request, plan, said, hints, notices, continuation, hasMissing, discarded, coverage, target }: Run,
): Block {
  const { replayed, notTaken = 0, repeated, events = [], mayRepeatEvents } = summary
  const { dryRun, missing, force } = request
  const isNamed = request.events !== undefined
  const unsaid = summary.warnings.filter(({ text }) => !said.has(text))
  const isRefused = summary.warnings.some(({ kind }) => kind === 'refusal')

  return finalReport({
    verdict:
      plan === undefined
        ? [verdictOf(summary, request), summary.ended === undefined && coverage]
        : describePlan(plan, request),
    list: [
      describePlanned(events, replayed - notTaken),
      isNamed ? describeNotSent(events, request) : adviseOnLeft(summary, request),
      missing && !isNamed && adviseOnDiscarded(summary, request, discarded),
      target,
    ],
    dangers: [
      notices,
      ...unsaid.filter(({ kind }) => kind === 'with-events').map(({ text }) => `! ${text}`),
      plan !== undefined &&
        !missing &&
        force &&
        `! Events that a handler has finished may commit again. ${COUNTS_TWICE}`,
      plan !== undefined &&
        !missing &&
        request.withEvents &&
        `! Finished events may have follow-up events already. ${WRITTEN_AGAIN}`,
      dryRun && force && repeated && repeatWarning(repeated, hasMissing),
      mayRepeatEvents &&
        `! Ledger rows may have expired for ${pluralize(mayRepeatEvents, 'event')}. For these, the handlers write their follow-up events again.${isNamed ? '' : ' To leave these events out, set a later --from.'}`,
      ...unsaid.map(({ text }) => `! ${text}`),
    ],
    warnings: [
      ...hints,
      dryRun && repeated && !request.withEvents && RESULT_UNKNOWN,
      isNamed &&
        dryRun &&
        repeated &&
        '`ctx.idempotencyKey` stays the same, so a provider that still remembers the key returns its old response.',
      ...notesOn(summary),
      notChecked(summary),
      continuation,
    ],
    next: !isRefused && (plan === undefined ? nextStep(summary, request) : afterPlan(request)),
  })
}

const RESULT_UNKNOWN =
  'The counts are from before the replay. A dry run cannot know what a handler will commit: if a follow-up event or cancel is new, a handled event can become a dead letter.'

function describePlan(estimate: ScanEstimate, { missing, perSecond = PER_SECOND.default }: ReplayOptions): Block {
  const costs = `${scanText(estimate)}, on demand ${priceOf(estimate)} in us-east-1`
  return [
    'Nothing was read yet, and nothing changed.',
    !isSmallTable(estimate) &&
      `A replay reads the whole table, and then the selected events${missing ? '' : ', once to count and once to send'}: ${costs}. This assumes that all rows are selected. DynamoDB updates the size of a table only every six hours.`,
    estimate.seconds !== undefined &&
      `--scan reads it once.${durationText(estimate)} Sending takes about ${formatDuration(1e8 / perSecond)} for 100,000 events.`,
  ]
}

/** `--missing` does not count before it sends, so with `--yes` some of its warnings would come too late. */
function afterPlan({ missing }: ReplayOptions): Block {
  return [
    'Next, add:',
    verbatim('  --scan   to read the table and count the events'),
    !missing && verbatim('  --yes    to read the table and send the events'),
  ]
}

const COUNTS_TWICE = 'A handler that is not idempotent, such as one that charges a card, applies its change twice.'

/** The ledger does not tell whether a finished handler has committed, or has only returned. */
export function repeatWarning(repeated: number, hasMissing: boolean): string {
  const advice = hasMissing ? ' To send only what is not finished, use --missing.' : ''
  return `! ${pluralize(repeated, 'finished event')} may commit again. ${COUNTS_TWICE}${advice}`
}

/** `--missing` also resends an event whose replay has begun, although the handler had finished it before. */
export const MISSING_LEAVES_OUT =
  '! Some of these events were finished before an earlier replay. If that one had --with-events, this one needs it too.'

const DOLLARS_PER_MILLION_READ_UNITS = 0.125

function priceOf({ readUnits }: ScanEstimate): string {
  const dollars = (readUnits * DOLLARS_PER_MILLION_READ_UNITS) / 1e6
  return dollars < 0.01 ? 'less than $0.01' : `$${dollars.toFixed(2)}`
}

function verdictOf(summary: ObservedSummary, { dryRun }: ReplayOptions): string {
  const { replayed, notTaken = 0, left, leftBecause = {}, events = [], tooOld = 0, ended } = summary
  if (ended !== undefined) return `The same replay ended at ${formatTime(ended)}.`

  const reasons = Object.entries(leftBecause).map(([reason, events]) => `${events} ${nameOfReason(reason)}`)
  const skipped = new Set(events.flatMap(({ id, outcome }) => (outcome === 'skipped' ? [id] : []))).size
  const parts = [
    `${pluralize(replayed - notTaken, 'event')} ${dryRun ? 'would be replayed' : 'replayed'}`,
    ...(skipped > 0 ? [`${skipped} skipped`] : []),
    ...(left > 0 ? [`${left} left out: ${reasons.join(', ')}`] : []),
    ...(tooOld > 0 ? [`${tooOld} left out: too old for the ledger`] : []),
  ]
  return `${parts.join('; ')}.`
}

function notesOn({ resumed, notTaken = 0, otherTypes }: ObservedSummary): readonly Block[] {
  return [
    resumed &&
      `${pluralize(resumed, 'event has', 'events have')} unfinished pages. The handler continues with the next page, and does not write the earlier pages again.`,
    notTaken > 0 &&
      `Not counted: ${pluralize(notTaken, 'event')} of types that the handlers did not take when they last ran. The consumer gets them too, and drops them. To send fewer, add --type.`,
    otherTypes &&
      `Left out, because the handlers did not take these types when they last ran: ${otherTypes.map((type) => JSON.stringify(type)).join(', ')}. If they take one now, name it with --type.`,
  ]
}

function nextStep({ replayed, notTaken = 0, whole, ended }: ObservedSummary, request: ReplayOptions): Block {
  if (ended !== undefined) return 'Add --again to repeat it: its events then run once more.'
  if (!whole) return `The replay is not complete. Run the command again${exactTimes(request)} to continue.`
  return request.dryRun && replayed > notTaken && addYes()
}

function adviseOnLeft({ discarded, leftBecause = {} }: ObservedSummary, { missing }: ReplayOptions): Block {
  return [
    Object.entries(discarded ?? {}).map(
      ([name, events]) => `${name} does not get ${pluralize(events, 'discarded event')}.`,
    ),
    !missing && (discarded ?? leftBecause.discarded) && 'To send discarded events too, replay with --with-discarded.',
    Object.entries(leftBecause).map(
      ([why, events]) => isKept(why) && `Kept ${pluralize(events, 'event')}: ${KEPT[why]}.`,
    ),
    leftBecause.expired &&
      'Expired events are left out at the start of a group: later ones may be deleted already, and the handler would end with an old state.',
    leftBecause.dead && 'Send dead letters with `redrive`.',
    leftBecause.pending && 'Pending events were left out, because they are not marked as sent yet. `status` shows why.',
  ]
}

/**
 * Formats `--from` and `--to` as absolute times, for the command that resumes an interrupted replay. A replay resumes
 * only if its time range is the same. A relative time such as `2h` would give a different range in the next run, and so
 * start a new replay.
 */
export function exactTimes({ from, to }: Pick<ReplayOptions, 'from' | 'to'>): string {
  const flags = Object.entries(omitUndefined({ from, to })).map(
    ([name, at]) => `--${name} ${new Date(at).toISOString()}`,
  )
  return flags.length === 0 ? '' : ` with ${flags.join(' ')}`
}
