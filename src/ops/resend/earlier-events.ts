import type { AttributeItem } from '../../aws/marshal.ts'
import { formatSequence } from '../../event/event.ts'
import { type RowKey, rowNames } from '../../table/row.ts'
import { readGroupItems } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'

/*
 * Would a repair of a period overtake an unfinished event from before that period? Its scan does not see such events,
 * so the group is read backward from the event that is to be sent. The first rule that applies ends that search.
 *
 *   1. An event outside the period is unfinished.                 yes, also for all later events of the group
 *   2. Each handler that gets the event has handled an event.     no
 *   3. The group has no more rows.                                no
 *
 * Rule 2 asks for each handler, because one of them may have missed events that the others have handled. A loss before
 * those events has been overtaken already.
 */

/** What a command has found out about an earlier row of the group. */
export type EarlierEvent = {
  /** Whether it lies outside the period, and still holds up the later events. For a repair, it is then unfinished. */
  readonly isLeftBehind: boolean
  /** The handlers for which the search may end here. */
  readonly handledBy: readonly string[]
}

export const NO_FINDING: EarlierEvent = { isLeftBehind: false, handledBy: [] }

type Resend = {
  readonly key: RowKey
  /** Names the queue or worker in which the order counts. */
  readonly receiver: string
  /** Empty if they are unknown. The whole group is read then. */
  readonly handlers: readonly string[]
  /** Returns one finding for each row, in the same order. */
  readonly inspect: (images: readonly AttributeItem[]) => Promise<readonly EarlierEvent[]>
}

/** Call it for a group's events in order, before each is sent. It rejects with the errors of the AWS SDK. */
export type EarlierCheck = (event: Resend) => Promise<boolean>

/** The first row usually decides, so the reads start with one row, and grow. */
const READS = { growth: 4, maxRows: 64 }
/** More than the groups and handlers that any command works on at once. */
const CACHED_SEARCHES = 5000

/** Creates the check for one pass of a command. */
export function createEarlierCheck(system: CheckedSystem): EarlierCheck {
  const keptGroups = new Set<string>()
  /** For each group and handler, the sequence number of the last event that has passed. */
  const passed = new Map<string, number>()

  return async (event) => {
    const place = rowNames(event.key)
    if (place === undefined || !('group' in place)) return false
    const group = `${event.receiver} ${event.key.pk}`
    if (keptGroups.has(group)) return true

    // The times of a group's events need not rise, so a row between two events of the period can lie outside it.
    const handlers = event.handlers.length === 0 ? [ANY_HANDLER] : event.handlers
    const ends = new Map(handlers.map((name) => [name, passed.get(`${group} ${name}`) ?? -1]))
    if (await searchBackward(system, place, ends, event.inspect)) {
      keptGroups.add(group)
      return true
    }

    if (passed.size >= CACHED_SEARCHES) passed.clear()
    for (const name of handlers) passed.set(`${group} ${name}`, place.sequence)
    return false
  }
}

const ANY_HANDLER = '*'

/** `ends` has the sequence number at which the search ends for each handler. A handler is removed when rule 2 applies. */
async function searchBackward(
  system: CheckedSystem,
  place: { readonly source: string; readonly group: string; readonly sequence: number },
  ends: Map<string, number>,
  inspect: Resend['inspect'],
): Promise<boolean> {
  const lowest = (): number => Math.min(...ends.values()) + 1

  for (let to = place.sequence - 1, limit = 1; to >= lowest(); limit = Math.min(limit * READS.growth, READS.maxRows)) {
    const range = { from: formatSequence(lowest()), to: formatSequence(to), limit, descending: true }
    const images = await readGroupItems(system, place, range)
    for (const { isLeftBehind, handledBy } of await inspect(images)) {
      if (isLeftBehind) return true
      for (const name of handledBy) ends.delete(name)
      if (ends.size === 0) return false
    }

    if (images.length < limit) return false
    to = Number(images.at(-1)?.['sk']?.S) - 1
  }
  return false
}
