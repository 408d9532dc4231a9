import type { Command } from 'commander'
import { given } from '../../base/options.ts'
import { type DeadLetters, listDeadLetters } from '../../ops/dead-letters/list-dead-letters.ts'
import type { DeadItem } from '../../ops/letters/dead-item.ts'
import { isSelected, type Selection } from '../../ops/letters/selection.ts'
import { valuesOf } from '../../ops/several.ts'
import { nameInListing } from '../../ops/state-names.ts'
import { holdText } from '../../ops/status/concerns.ts'
import { count, shellWord, time } from '../../ops/words.ts'
import { systemCommand } from '../command.ts'
import { sameSystem } from '../find-system.ts'
import { collect, wholeNumber } from '../flags.ts'
import { EXIT, type Io, printJson, showProgress } from '../io.ts'
import { renderEntries, renderFirst, renderLines, renderNext, renderUnchecked } from '../render.ts'
import { type Lists, onlyOnce, printHints, unmatchedHints, unmatchedIn } from '../selections.ts'

export type FilterFlags = Omit<Selection, 'ids' | 'all'>

type Options = FilterFlags & { readonly each?: boolean; readonly limit?: string; readonly after?: string }

export function deadLettersCommand(io: Io): Command {
  const about = {
    name: 'dead-letters',
    summary: 'list the dead letters by cause',
    examples: ['dead-letters', 'dead-letters --each --handler shop/send-mail', 'dead-letters --limit 20 --json'],
  }
  const command = systemCommand<Options>(about, io, async ({ system, options }) => {
    const limit = options.limit === undefined ? undefined : wholeNumber('--limit', options.limit, 1)
    const { after, each = (limit ?? after) !== undefined } = options
    const progress = showProgress(io, 'dead letters seen')
    let seen = 0
    const found = await listDeadLetters(system, {
      select: { all: true, ...filterOf(options) },
      ...given({ limit, after }),
      signal: io.signal,
      onProgress: (read) => {
        seen = read
        progress.seen(read)
      },
    }).finally(progress.end)
    const { items, ...rest } = found
    if (options.json) printJson(io, each ? found : { ...rest, total: items.length })
    else
      io.out(
        (each ? renderEach : renderGroups)(found, io.columns) +
          renderSummary(found, { each, seen, flags: sameSystem(options) }, io.columns),
      )
    if ((found.next ?? after ?? found.aborted) === undefined)
      printHints(io, options, filterHints(options, items, 'repeat'))
    return items.length + found.hidden === 0 ? EXIT.ok : EXIT.incomplete
  })
  return addFilter(command.option('--each', 'show each dead letter, not only each cause'))
    .option('--limit <number>', 'show a page of so many dead letters')
    .option('--after <cursor>', 'show the next page')
}

/** Adds the options that select dead letters. */
export function addFilter(command: Command, lists: Lists = 'repeat'): Command {
  const flags = {
    'handler <consumer/handler>': 'only those of this handler; `relay`: dead rows, `sqs`: moved by SQS',
    'failure <text>': 'only those with this text in the failure',
    'source <source>': 'only events of this source',
    'group <group>': 'only events of this group',
  }
  for (const [flag, help] of Object.entries(flags))
    if (lists === 'repeat') command.option(`--${flag}`, `${help}; can be repeated`, collect)
    else command.option(`--${flag}`, help, onlyOnce(command, flag.replace(/ .*/, '')))
  return command
}

/** Names the values that no selected item has, if they stand in a list or have a comma. */
export function filterHints(flags: FilterFlags, items: readonly DeadItem[], lists: Lists): readonly string[] {
  const unmatched = Object.entries(filterOf(flags)).map(([flag, names]) => [
    flag,
    unmatchedIn(items, valuesOf(names), (item, name) => isSelected({ [flag]: name }, item)),
  ])
  return unmatchedHints(Object.fromEntries(unmatched), lists)
}

export function filterOf({ handler, failure, source, group }: FilterFlags): FilterFlags {
  return given({ handler, failure, source, group })
}

function renderGroups({ groups }: DeadLetters, width: number): string {
  const entries = groups.map(({ handler, failure, count: amount, firstSince, example }) => ({
    cells: [String(amount), handler, time(firstSince)],
    text: failure,
    exact: `example: ${shellWord(example)}`,
  }))
  return renderEntries(['count', 'handler', 'first seen'], entries, width)
}

function renderEach({ items }: DeadLetters, width: number): string {
  const entries = items
    .toSorted((a, b) => a.since - b.since)
    .map((item) => ({
      cells: [shellWord(item.id), time(item.since), nameInListing(item)],
      text: `${item.handler}: ${item.reason}`,
    }))
  return renderEntries(['event', 'since', 'state'], entries, width)
}

export const SEE_ALL = '`dead-letters` without a selection shows the names and causes of all.'

/** `seen` also counts dead letters that were not selected. */
type Listed = { readonly each: boolean; readonly seen: number; readonly flags: string }

function renderSummary(found: DeadLetters, { each, seen, flags }: Listed, width: number): string {
  const { items, groups, hidden, unchecked, aborted, holds = [], next } = found
  const parked = items.filter(({ state }) => state === 'parked').length
  const retried = items.filter(({ state = '' }) => ['retrying', 'waiting', 'running'].includes(state)).length
  const redriven = items.filter((item) => item.redriven).length
  const nothing =
    seen === 0
      ? 'No dead letters.'
      : `Nothing matches, but ${count(seen, 'other event is', 'other events are')} dead or parked. ${SEE_ALL}`
  const none = hidden > 0 || unchecked || aborted ? 'Found no dead letters, but could not look everywhere.' : nothing
  const some = `${count(items.length - parked, 'dead letter')} with ${count(groups.length, 'cause')}${parked > 0 ? `, and ${count(parked, 'parked event')}` : ''}.`
  return [
    renderLines(
      [
        items.length === 0 ? none : some,
        retried > 0 && `${count(retried, 'is', 'are')} being tried again.`,
        redriven > 0 && `${count(redriven, 'was redriven, and has', 'were redriven, and have')} not run yet.`,
      ],
      width,
    ),
    renderFirst(holds, (first) =>
      renderLines(
        first.map((hold) => `! ${holdText(hold)}`),
        width,
      ),
    ),
    renderLines(queueNotes(found), width),
    !each && seen === 0 && found.leftover ? `Next: dynamodb-outbox redrive --all --yes${flags}\n` : '',
    renderUnchecked(found, width),
    renderNext(next),
    each || groups.length === 0 ? '' : `Next: dynamodb-outbox show <example>${flags}\n`,
  ].join('')
}

/** What the dead-letter queues have besides the copies of listed dead letters. */
export function queueNotes({
  hidden,
  leftover = 0,
}: Pick<DeadLetters, 'hidden' | 'leftover'>): readonly (string | false)[] {
  return [
    hidden > 0 &&
      `! ${count(hidden, 'more message is', 'more messages are')} hidden in the dead-letter queues. SQS shows only ten of each group, and none that somebody else is reading. Resolve those in front, or try again in 2 minutes.`,
    leftover > 0 &&
      `${count(leftover, 'copy', 'copies')} of resolved dead letters stayed in the dead-letter queues. The next redrive or discard that sees a copy deletes it.`,
  ]
}
