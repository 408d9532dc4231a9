import { pluralize, shellQuote } from '../../base/words.ts'
import { asFlags, commandLine } from '../../ops/command-line.ts'
import { formatTime } from '../../ops/format.ts'
import type { ReplayOptions } from '../../ops/replay/replay.ts'
import type { RowFilter } from '../../ops/replay/selection/select-row.ts'
import type { DelayedEvents, FilterGaps } from '../../ops/replay/warnings/filter-gaps.ts'
import type { Block } from '../report.ts'
import { unmatchedHints } from '../selections.ts'

/* Says what the filters of `search` and `replay` leave out. */

/** Explains a period that can have no events. Other notices about the filters would then only mislead. */
export function emptyPeriodNotice({ from = 0, to }: RowFilter, now: number): string | undefined {
  if (from === to) return '! The period is empty. For a whole day, set --to to the next day.'
  return from > now ? '! The period is in the future. --from compares when an event was written.' : undefined
}

export function describeSearchGaps({ absent, writtenBefore }: FilterGaps): Block {
  return [
    unmatchedHints(absent, 'repeat'),
    writtenBefore && `${leftOutText(writtenBefore)} To list such events, search with ${fromOldest(writtenBefore)}.`,
  ]
}

export function describeReplayGaps(
  { absent, writtenBefore, sentAfter }: FilterGaps,
  { source, type, group, missing, withEvents, withDiscarded, force }: ReplayOptions,
): Block {
  // Only the selected groups were read, so their names may be the mistake.
  const absentInGroups = Object.keys(absent).length > 0 && `! Nothing matches${asFlags({ ...absent, group })}.`
  const flags = asFlags({ missing, 'with-events': withEvents, 'with-discarded': withDiscarded, force })
  const byId = flags === '' ? 'by id' : `by id, with${flags}`
  const search = commandLine('search', [], { source, type })

  return [
    group === undefined ? unmatchedHints(absent, 'repeat') : absentInGroups,
    writtenBefore &&
      `${leftOutText(writtenBefore)} Use \`${search} ${fromOldest(writtenBefore)}\`, and replay the affected events ${byId}. An earlier --from can repeat correct work.`,
    sentAfter &&
      !missing &&
      `! Included: ${pluralize(sentAfter.count, 'event')} written in the period but sent after it, whose work may be correct. ${oldestText(sentAfter)} To leave such events out, use \`${search}\`, and replay only the affected events ${byId}.`,
  ]
}

function leftOutText(events: DelayedEvents): string {
  return `! Not included: ${pluralize(events.count, 'event')} written before the period but sent in it, such as a timer. ${oldestText(events)}`
}

function oldestText({ oldest }: DelayedEvents): string {
  return `The oldest is ${shellQuote(oldest.id)}, written ${formatTime(oldest.created)}.`
}

function fromOldest({ oldest }: DelayedEvents): string {
  return `--from ${new Date(oldest.created).toJSON()}`
}
