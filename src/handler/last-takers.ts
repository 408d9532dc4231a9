import { isDone, stateOf } from '../ledger/format/state.ts'
import { lastTakers } from '../ledger/manifests/version-list.ts'
import { keysOfRivals, rowsOfEvent } from './rival-rows.ts'
import type { AttemptDependencies, Task } from './task/task.ts'

/**
 * For an event that no handler takes: whether all handlers of the last version that took its type have finished or
 * discarded it. It can then be dropped, as when the retry of a removed handler comes due. False if the ledger cannot tell.
 */
export async function isOverForLastTakers(
  { versions, clock }: AttemptDependencies,
  { id, event }: Pick<Task['arrival'], 'id' | 'event'>,
): Promise<boolean> {
  if (versions === undefined || event === undefined) return false
  const list = await versions.list()
  if ('status' in list) return false

  const names = lastTakers(list, event.type, Date.parse(event.time ?? '') || 0)
  if (names.length === 0) return false
  const read = await versions.readRows(keysOfRivals(names, id, event))
  if ('status' in read) return false

  // A moved event goes on under another name, which may not have finished it.
  const over = rowsOfEvent(read, event, clock.now()).filter((row) => isDone(row) && stateOf(row) !== 'moved')
  return names.every((name) => over.some((row) => row.name === name))
}
