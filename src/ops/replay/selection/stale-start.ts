import { numberOf, type RowImage, textOf } from '../../../table/read-row.ts'
import { KEEP_RELAYED_SECONDS, rowState } from '../../../table/row.ts'
import { readHeartbeats } from '../../store/dynamo-outbox-rows.ts'
import { isDiscarded } from '../../store/row-event.ts'
import type { CheckedSystem } from '../../system.ts'

/**
 * Returns a function that tells whether TTL may have deleted newer outbox rows of a group, while this older row still
 * exists. Replaying only the older row could leave the handler with outdated data. There are two cases:
 * - The row has expired. DynamoDB deletes expired rows late and in any order.
 * - The row is old and was a dead letter. Its TTL started only when it was redriven or discarded.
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

/**
 * Reads how long outbox rows are kept after they are relayed, in seconds. The sweeper records this setting in its
 * heartbeat item. Falls back to the default if there is no such record, as with an outbox that has only workers.
 */
export async function readKeepSeconds(system: CheckedSystem): Promise<number> {
  const told = (await readHeartbeats(system)).flatMap(({ keepSeconds }) => keepSeconds ?? [])
  return told.length === 0 ? KEEP_RELAYED_SECONDS : Math.min(...told)
}
