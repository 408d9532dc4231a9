import { PER_SECOND } from '../pace.ts'
import { valuesOf } from '../several.ts'
import type { CheckedSystem } from '../system.ts'
import { duration, shellWord, time } from '../words.ts'
import { type ListedReplay, listReplays } from './dynamo-replay-record.ts'
import type { ReplayOptions } from './replay-options.ts'

/** So that the record stays far below the size of an item, beside its position. */
const MOST_CHARACTERS = 2000

/** The command that continues a replay, without `dynamodb-outbox`. Empty with `handle`, and for very long lists. */
export function commandOf(options: ReplayOptions): string {
  const { source, type, group, handlers, consumer, from, to, missing, withEvents, withDiscarded } = options
  const [start, end] = [from, to].map((at) => (at === undefined ? undefined : (new Date(at).toJSON() ?? undefined)))
  const pace = options.perSecond === PER_SECOND.default ? undefined : options.perSecond?.toString()
  const values = { source, type, group, handler: handlers, into: consumer, from: start, to: end, 'per-second': pace }
  const flags = [
    ...Object.entries(values).flatMap(([flag, value]) =>
      valuesOf(value).map((one) => `--${flag}${one.startsWith('-') ? '=' : ' '}${shellWord(one)}`),
    ),
    ...Object.entries({ missing, 'with-events': withEvents, 'with-discarded': withDiscarded }).flatMap(
      ([flag, isSet]) => (isSet ? `--${flag}` : []),
    ),
  ]
  const command = `replay ${flags.join(' ')} --yes`
  return handlers === undefined || command.length > MOST_CHARACTERS ? '' : command
}

/** A replay that has begun and not ended. Times are in ms since 1970. */
export type UnfinishedReplay = Pick<ListedReplay, 'round' | 'by' | 'changed' | 'command'>

/** The replays of the last 30 days that are running or have stopped, the newest first. One query. */
export async function readUnfinished(system: CheckedSystem): Promise<readonly UnfinishedReplay[]> {
  const all = (await listReplays(system)).toSorted((one, other) => other.round - one.round)
  // Each replay of missing events has a record of its own, and starts from the beginning. So only the last one counts.
  const bySelection = Map.groupBy(all, ({ name }) => name.replace(/ .*/, ' missing'))
  return [...bySelection.values()].flatMap(([last]) => {
    if (last === undefined || last.ended !== undefined) return []
    const { name: _, ...replay } = last
    return [replay]
  })
}

const BEFORE_COMMAND = ' Continue it with: dynamodb-outbox '

/** Takes the command off a note of `status`, if it ends with one. */
export function splitNote(note: string): { readonly text: string; readonly command?: string } {
  const at = note.indexOf(BEFORE_COMMAND)
  if (at < 0) return { text: note }
  return { text: `${note.slice(0, at)} Continue it with:`, command: note.slice(at + BEFORE_COMMAND.length) }
}

export function unfinishedNote({ round, by, changed, command }: UnfinishedReplay, now: number): string {
  const progress = changed === undefined ? '' : ` It last stored its position ${duration(now - changed)} ago.`
  const how = command === undefined ? ' Continue it with the same options.' : BEFORE_COMMAND + command
  return `The replay that ${shellWord(by)} began at ${time(round)} is not finished.${progress} If it has stopped, a handler may be left with an old state.${how}`
}
