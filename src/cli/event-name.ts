import type { Command } from 'commander'
import type { EventRef } from '../ops/find/find-event.ts'
import { isMisencoded, isOwnId, MISENCODED, separatorIn, spellingsOf } from '../ops/find/pasted-id.ts'
import { oneId, resolveIds, resolveIdsToChange } from '../ops/find/resolve-ids.ts'
import type { SearchOptions } from '../ops/find/search.ts'
import type { GroupRef } from '../ops/forget/forget.ts'
import { NOT_IN_SOURCE } from '../ops/format.ts'
import { isSmallTable } from '../ops/store/scan-plan.ts'
import type { OutboxSystem } from '../ops/system.ts'
import { ID_HELP, KEY_HELP } from './command.ts'
import { wholeNumber, withoutLineEnd } from './flags.ts'
import { type Io, usageError } from './io.ts'
import { consentToScan } from './render.ts'
import { onlyOnce } from './selections.ts'

export type NameFlags = {
  readonly key?: string
  readonly group?: string
  readonly sequence?: string
  readonly scan?: boolean
}

export const SCAN_HELP = 'search whole tables, if nothing else leads to the event'

/**
 * Returns the "Event not found" message. Adds advice if the input is invalid UTF-8 or looks like a list of several
 * events.
 */
export function notFound(
  command: 'show' | 'forget',
  args: readonly string[],
  { key = '', group = '', scan }: NameFlags,
): string {
  const hasSource = args.length > 1 || key + group !== ''
  const text = hasSource
    ? `Event not found. ${NOT_IN_SOURCE}${scan ? '' : ' If only a scan finds it, add --scan.'}`
    : `Event not found. It was never written, or it has expired${scan ? '' : ', or only a scan finds it: add --scan'}. To find an event by its key, put its source first: \`${command} <source> <key>\`.`

  const names = [...args, key, group]
  if (names.some(isMisencoded)) return `${text} The name ${MISENCODED}.`

  const eachAlone = 'For several, run the command once for each.'
  const separator = names.map(separatorIn).find(Boolean)
  if (separator) return `${hasSource ? text : 'Event not found.'} A ${separator} is part of a name. ${eachAlone}`

  const areIds = args.length > 1 && args.every((arg) => spellingsOf(arg).some(isOwnId))
  return areIds ? `${text} ${eachAlone}` : text
}

type NameSettings = {
  readonly first?: string
  /**
   * Set for read-only commands, where the last value of a repeated flag wins. By default, repeating a flag is an error.
   */
  readonly onlyReads?: true
}

/** Adds the arguments and options that name an event. */
export function addEventName(command: Command, { first = '<id or source>', onlyReads }: NameSettings = {}): Command {
  const read = (flag: string) => (onlyReads ? withoutLineEnd : onlyOnce(command, flag))
  return command
    .argument(first, ID_HELP)
    .argument('[key]', KEY_HELP)
    .option('--key <key>', 'after a source: exactly this key', read('key'))
    .option('--group <group>', 'after a source: the group', read('group'))
    .option('--sequence <number>', 'with --group: the number of the event', read('sequence'))
    .option('--scan', SCAN_HELP)
}

/**
 * Parses the arguments that identify an event or group. The first argument is the source if a key or group is given,
 * and otherwise an event id.
 */
export function parseEventName(
  [first = '', short]: readonly string[],
  { key, group, sequence }: NameFlags,
): EventRef | GroupRef {
  if ([short, key, group].filter((name) => name !== undefined).length > 1)
    throw usageError('Name the event in one way: by a second argument, by --key, or by --group.')
  if ([first, short, key, group].includes('')) throw usageError('An id, source, key or group cannot be empty.')
  if (sequence !== undefined && group === undefined) throw usageError('--sequence needs --group.')

  if (group !== undefined)
    return sequence === undefined
      ? { source: first, group }
      : { source: first, group, sequence: wholeNumber('--sequence', sequence, 0) }
  if (key !== undefined) return { source: first, key, exact: true }
  if (short !== undefined) return { source: first, key: withoutLineEnd(short) }
  return { id: first }
}

/** Like {@link parseEventName}, but also expands an id prefix to the full id. */
export async function readEventName(
  system: OutboxSystem,
  args: readonly string[],
  flags: NameFlags,
  search: SearchOptions,
  purpose: 'read' | 'change' = 'read',
): Promise<EventRef | GroupRef> {
  const name = parseEventName(args, flags)
  if (!('id' in name)) return name

  const resolve = purpose === 'change' ? resolveIdsToChange : resolveIds
  return { id: oneId(await resolve(system, [name.id], search)) }
}

/**
 * Decides which tables the CLI may scan for an event that it cannot look up by key. By default it scans only the outbox
 * table, and only if that is small. `--scan` also allows a large outbox table and the ledger tables.
 */
export function searchOptions(io: Io, { scan = false }: Pick<NameFlags, 'scan'>): SearchOptions {
  return {
    signal: io.signal,
    scanLedgers: scan,
    onEstimate: scan ? consentToScan(io) : isSmallTable,
  }
}
