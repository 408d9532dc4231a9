import { HANDLER_NAME_PATTERN } from '../../base/handler-names.ts'
import { isName } from '../../event/validate.ts'
import { checkRef, type EventRef, findRow } from '../../ops/find/find-event.ts'
import { isInLedger } from '../../ops/find/identify-event.ts'
import { isIdPrefix, isOwnId, spellingsOf, splitIds } from '../../ops/find/pasted-id.ts'
import { type CheckedSystem, consumerPart } from '../../ops/system.ts'
import { usageError } from '../io.ts'

/*
 * Tells the arguments of `replay` apart. Those that are not handlers are *names*: either event ids, or a source and its
 * keys. Both can look the same, so `readRefs` also reads the tables. The first rule that applies decides.
 *
 *   1. There is only one name, or the first is a UUID or not a valid source.                         ids
 *   2. Read as a source and keys, they find an outbox row.                                           keys
 *   3. Some name is a UUID. Or the first is an id in the ledger, or can be the start of a UUID.      ids
 *   4. Every name has a slash, like the `source/id` of foreign events: `billing/17 billing/18`.      ids
 *   5. Otherwise.                                                                                    keys
 */

type Flags = { readonly handler: readonly string[] } & Readonly<
  Partial<Record<'source' | 'group' | 'from' | 'to', unknown>>
>

type Names = { readonly handlers: readonly string[]; readonly events?: readonly EventRef[] }

const FILTERS = ['source', 'group', 'from', 'to'] as const

/** Returns the handlers, and the named events if there are any. Throws a usage error unless events are selected in one way. */
export async function readReplayNames(system: CheckedSystem, args: readonly string[], flags: Flags): Promise<Names> {
  const [first = '', ...others] = flags.handler
  const handlers = [first]
  const names = [...args]
  // `--handler` takes several values, so it also gets the names that follow it.
  for (const value of others) {
    const isOne = flags.source === undefined ? await isHandler(system, value, first, names[0]) : looksLikeHandler(value)
    if (isOne) handlers.push(value)
    else names.push(value)
  }

  if (handlers.some((name) => name.includes(',')))
    throw usageError('A handler has no comma in its name. For several, repeat the flag: --handler a/b --handler a/c.')
  if (names.length === 0) {
    if (flags.source !== undefined) return { handlers }
    throw usageError('Name the events by their ids, or by a source and keys. To replay a whole source, use --source.')
  }

  // If a script could combine the two, an empty list of ids would replay everything that the filter selects.
  const filter = FILTERS.find((flag) => flags[flag] !== undefined)
  if (filter !== undefined)
    throw usageError(
      `Events that you name cannot be combined with --${filter}. Put a source before its keys: replay <source> <key>... A handler is written as consumer/handler.`,
    )

  const given = names.filter((name) => spellingsOf(name).length > 0)
  if (given.length === 0) throw usageError('The list of events is empty.')
  return { handlers, events: await readRefs(system, given) }
}

const looksLikeHandler = (value: string): boolean => value.split(',').every((part) => HANDLER_NAME_PATTERN.test(part))

/** A key such as `order/17`, or the id of another program's event, has the same form as a handler's name. */
async function isHandler(system: CheckedSystem, value: string, first: string, source = ''): Promise<boolean> {
  const consumers = [consumerPart(first), ...system.consumers.map(({ name }) => name)]
  if (!looksLikeHandler(value) || !consumers.includes(consumerPart(value))) return false
  const isKey = isName(source, 'source') && (await findRow(system, { source, key: value }, {})) !== undefined
  return !isKey && !(await isInLedger(system, value))
}

/** How many keys are looked up to find out whether the first argument is a source. */
const PROBED_KEYS = 20

async function readRefs(system: CheckedSystem, names: readonly string[]): Promise<readonly EventRef[]> {
  const [source = '', ...rest] = names
  const ids = names.map((id) => ({ id }))
  // A pasted name can be a whole list, and each id in it can have quotes or a label.
  const hasSpelling = (text: string, fits: (id: string) => boolean): boolean =>
    splitIds(text).some((part) => spellingsOf(part).some(fits))
  if (rest.length === 0 || !isName(source, 'source') || hasSpelling(source, isOwnId)) return ids

  const lines = rest.flatMap((text) => text.replace(/^\uFEFF/, '').split(/\r\n?|\n/))
  const keys = lines.filter((key) => key.trim() !== '').map((key) => ({ source, key }))
  const mayBeIds =
    names.some((name) => hasSpelling(name, isOwnId)) ||
    hasSpelling(source, isIdPrefix) ||
    (await isInLedger(system, source))

  // Keys can be UUIDs, and a source such as `facade` looks like the beginning of one.
  for (const ref of keys.slice(0, PROBED_KEYS)) {
    checkRef('replay', ref)
    if (await findRow(system, ref, {})) return keys
  }
  return mayBeIds || names.every((name) => name.includes('/')) ? ids : keys
}
