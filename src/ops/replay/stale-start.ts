import { numberOf, type RowImage, textOf } from '../../table/read-row.ts'
import { KEEP_RELAYED_SECONDS, rowState } from '../../table/row.ts'
import { readHeartbeats } from '../store/dynamo-outbox-rows.ts'
import { isDiscarded } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'

/**
 * Returns a function that tells whether later rows of a row's group may be gone already. A replay that began with such a
 * row could leave the handler in an old state. DynamoDB deletes expired rows late and in any order. A row that was dead
 * outlives the later ones, because its time only starts when it is redriven or discarded.
 */
export function createStaleCheck(system: CheckedSystem): (image: RowImage) => Promise<boolean> {
  let keepSeconds: Promise<number> | undefined
  return async (image) => {
    const now = system.clock.now()
    if ((numberOf(image['expires']) ?? Number.POSITIVE_INFINITY) * 1000 <= now) return true
    const wasDead =
      rowState(textOf(image['shard'])) === 'dead' || (numberOf(image['redrives']) ?? 0) > 0 || isDiscarded(image)
    if (!wasDead) return false
    keepSeconds ??= readKeepSeconds(system)
    return (numberOf(image['created']) ?? now) + (await keepSeconds) * 1000 <= now
  }
}

/** How long relayed rows are kept. Workers and older sweepers do not say: then it is the default. */
export async function readKeepSeconds(system: CheckedSystem): Promise<number> {
  const told = (await readHeartbeats(system)).flatMap(({ keepSeconds }) => keepSeconds ?? [])
  return told.length === 0 ? KEEP_RELAYED_SECONDS : Math.min(...told)
}
