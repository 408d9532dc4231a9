import { type Command, Option } from 'commander'
import { omitUndefined } from '../base/options.ts'
import { oneId, resolveIds } from '../ops/find/resolve-ids.ts'
import { isSmallTable } from '../ops/find/search.ts'
import type { OnlyQueued } from '../ops/letters/only-queued.ts'
import { FILTER_NAMES, type Filter, isSelected, type Selectable } from '../ops/selection.ts'
import { valuesOf } from '../ops/several.ts'
import type { OutboxSystem } from '../ops/system.ts'
import { count, shellWord } from '../ops/words.ts'
import { collect, withoutLineEnd } from './flags.ts'
import { type Io, usageError } from './io.ts'

/* Flags that select events, if they are repeated or have a comma. `collect` reads one that takes several values. */

type Values = Readonly<Record<string, readonly string[] | undefined>>

/** How a command takes several values: by a repeated flag, or by one run for each. */
export type Lists = 'repeat' | 'one-by-one'

/** Reads a selection of a command that destroys data. It refuses a second value, and so never takes more than you meant. */
export function onlyOnce(command: Command, flag: string): (text: string, before: string | undefined) => string {
  return (text, before) => {
    const value = withoutLineEnd(text)
    if (before === undefined || before === value) return value
    return command.error(`error: ${command.name()} takes only one --${flag}. Run it once for each value.`)
  }
}

/** The last value of a flag that names one thing. If there are others, it says so. */
export function lastOf(io: Io, flag: string, values: readonly string[] = []): string | undefined {
  const last = values.at(-1)
  if (last !== undefined && values.length > 1)
    io.err(`--${flag} takes one value here. Only the last one is used: ${shellWord(last)}.\n`)
  return last
}

/** Says which values matched nothing, and for one with a comma, how to give several. */
export function unmatchedHints(unmatched: Values, lists: Lists): readonly string[] {
  return Object.entries(unmatched).flatMap(([flag, values = []]) =>
    values.map((value) => `! Nothing matches --${flag} ${shellWord(value)}.${commaHint(flag, value, lists)}`),
  )
}

/** Empty if the value has no comma. Otherwise it begins with a space. */
function commaHint(flag: string, value: string, lists: Lists): string {
  if (!value.includes(',')) return ''
  const parts = value.split(',').flatMap((part) => (part.trim() === '' ? [] : `--${flag} ${shellWord(part.trim())}`))
  const how = lists === 'repeat' ? `repeat the flag: ${parts.join(' ')}` : 'run the command once for each'
  return ` A comma is part of a name. For several, ${how}.`
}

/** Says which values of a flag fit none of the `items`: those with a comma, and those in a list. */
export function unmatchedIn<Item>(
  items: readonly Item[],
  values: readonly string[],
  fits: (item: Item, value: string) => boolean,
): readonly string[] {
  return values.filter(
    (value) => (values.length > 1 || value.includes(',')) && !items.some((item) => fits(item, value)),
  )
}

/** The value and the help of each filter's flag. */
const FILTER_FLAGS: Readonly<Record<keyof Filter, readonly [value: string, help: string]>> = {
  handler: ['consumer/handler', 'only those of this handler; `relay`: dead rows, `sqs`: moved by SQS'],
  failure: ['text', 'only those with this text in the failure'],
  source: ['source', 'only events of this source'],
  group: ['group', 'only events of this group'],
}

/** Adds a flag for each of these filters. */
export function addFilter(command: Command, lists: Lists = 'repeat', names = FILTER_NAMES): Command {
  for (const name of names) {
    const [value, help] = FILTER_FLAGS[name]
    if (lists === 'repeat') command.option(`--${name} <${value}>`, `${help}; can be repeated`, collect)
    else command.option(`--${name} <${value}>`, help, onlyOnce(command, name))
  }
  return command
}

/** The filters among the flags of a command. */
export function filterOf(flags: Filter): Filter {
  return omitUndefined(Object.fromEntries(FILTER_NAMES.map((name) => [name, flags[name]])))
}

/** Names the values that no selected item has, if they stand in a list or have a comma. */
export function filterHints(flags: Filter, items: readonly Selectable[], lists: Lists): readonly string[] {
  const unmatched = FILTER_NAMES.map((flag) => [
    flag,
    unmatchedIn(items, valuesOf(flags[flag]), (item, name) => isSelected({ [flag]: name }, item)),
  ])
  return unmatchedHints(Object.fromEntries(unmatched), lists)
}

/** The flag `--cause`. */
export function causeOption(command: Command): Option {
  return new Option('--cause <id>', 'only this event and all its effects').argParser(onlyOnce(command, 'cause'))
}

/** The whole id that `--cause` names. */
export async function readCause(
  system: OutboxSystem,
  flags: { readonly cause?: string; readonly scan?: boolean },
  io: Io,
): Promise<string | undefined> {
  if (flags.cause === undefined) return undefined
  if (flags.cause.trim() === '') throw usageError('--cause needs the id of an event.')
  const options = { signal: io.signal, scanLedgers: flags.scan ?? false, onEstimate: isSmallTable }
  return oneId(await resolveIds(system, [flags.cause], options))
}

/** Says what a selection of ledger rows cannot see, and which commands can. */
export function onlyQueuedNotes(queues: readonly OnlyQueued[] = []): readonly string[] {
  if (queues.length === 0) return []
  const amounts = queues.map(({ consumer, messages }) => `${count(messages, 'more message')} for ${consumer}`)
  return [
    `! This command cannot see events that are only queued, and they can still run: about ${amounts.join(', ')}. If one event has caused them, \`show\` with its id counts them, and \`discard\` with its id and --related stops them.`,
  ]
}
