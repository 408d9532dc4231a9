import { holdsAmong } from '../../base/held-group.ts'
import { listOpenInGroup } from '../../ledger/operations/list-open.ts'
import { ifIndexReadable } from '../store/open-lists.ts'
import type { DeadLetter, StoredLetters } from '../stored-messages/stored-letters.ts'
import type { CheckedSystem } from '../system.ts'
import { covers } from '../wiring/holding.ts'
import { holdsIn } from './list-holds.ts'

/** How many of a group's first stored events are searched for the head, in each handler. */
const MAX_EVENTS = 200

/**
 * Creates a function that finds the first event of the hold that covers a dead letter's handler and group. It returns
 * undefined if there is none. It sends requests only if `stored` has just the requested events.
 */
export function createHeadLookup(
  system: CheckedSystem,
  stored: StoredLetters,
): (letter: DeadLetter) => Promise<DeadLetter | undefined> {
  const keyOf = ({ ledger, groupHash }: DeadLetter): string => `${ledger.tableName} ${groupHash}`
  const heads = new Map<string, readonly DeadLetter[] | Promise<readonly DeadLetter[]>>(
    Map.groupBy(
      holdsAmong(stored.letters).map(({ head }) => head),
      keyOf,
    ),
  )

  const readHeads = async ({ ledger, item: { source, group } }: DeadLetter): Promise<readonly DeadLetter[]> => {
    if (source === undefined || group === undefined) return []
    const listing = listOpenInGroup(ledger, { list: 'dead', group: { source, group }, from: 0, limit: MAX_EVENTS })
    const entries = (await ifIndexReadable(listing, ledger, new Set())) ?? []
    return (await holdsIn(system, ledger, entries)).map(({ head }) => head)
  }

  return async (letter) => {
    const key = keyOf(letter)
    if (stored.isExact && !heads.has(key)) heads.set(key, readHeads(letter))
    return (await heads.get(key))?.find((head) => head.consumer === letter.consumer && covers(head, letter.name))
  }
}
