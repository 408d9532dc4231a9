import { omitUndefined } from '../../base/options.ts'
import { commandLine } from '../command-line.ts'
import type { Notice } from '../notice.ts'
import { PER_SECOND } from '../pace.ts'
import type { CheckedSystem } from '../system.ts'
import { duration, shellWord, time } from '../words.ts'
import { type ListedReplay, listReplays } from './dynamo-replay-record.ts'
import type { ReplayOptions } from './replay-options.ts'

/** So that the record stays far below the size of an item, beside its position. */
const MAX_CHARACTERS = 2000

/** The command that continues a replay, without `dynamodb-outbox`. Empty with `handle`, and for very long lists. */
export function commandOf(options: ReplayOptions): string {
  const { source, type, group, handlers, consumer, from, to, missing, withEvents, withDiscarded } = options
  const [start, end] = [from, to].map((at) => (at === undefined ? undefined : (new Date(at).toJSON() ?? undefined)))
  const pace = options.perSecond === PER_SECOND.default ? undefined : options.perSecond?.toString()
  const values = { source, type, group, handler: handlers, into: consumer, from: start, to: end, 'per-second': pace }
  const switches = { missing, 'with-events': withEvents, 'with-discarded': withDiscarded, yes: true }
  const command = commandLine('replay', [], { ...values, ...switches })
  return handlers === undefined || command.length > MAX_CHARACTERS ? '' : command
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

export function unfinishedNote({ round, by, changed, command }: UnfinishedReplay, now: number): Notice {
  const progress = changed === undefined ? '' : ` It last stored its position ${duration(now - changed)} ago.`
  const how = command === undefined ? 'run it with the same options.' : 'read this dry run, then add --yes:'
  const text = `The replay that ${shellWord(by)} began at ${time(round)} is not finished.${progress} If it has stopped, a handler may be left with an old state. A replay can run finished events again. To continue it, ${how}`
  return { kind: 'unfinished-replay', text, ...omitUndefined({ command: command?.replace(/ --yes$/, '') }) }
}
