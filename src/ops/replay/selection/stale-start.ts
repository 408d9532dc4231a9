import { numberOf, type RowImage, textOf } from '../../../table/read-row.ts'
import { rowState } from '../../../table/row.ts'
import { isDiscarded } from '../../store/row-event.ts'
import { keptRowsOf, type RetentionPeriod, readRetentionPeriods } from '../../store/row-retention.ts'
import type { CheckedSystem } from '../../system.ts'

/**
 * Returns a function that tells whether TTL may have deleted newer outbox rows of a group, while this older row still
 * exists. Replaying only the older row could leave the handler with outdated data. There are two cases:
 * - The row has expired. DynamoDB deletes expired rows late and in any order.
 * - The row is old and was a dead letter. Its TTL started only when it was redriven or discarded.
 */
export function createStaleCheck(system: CheckedSystem): (image: RowImage) => Promise<boolean> {
  let periods: Promise<readonly RetentionPeriod[]> | undefined
  return async (image) => {
    const now = system.clock.now()
    if ((numberOf(image['expires']) ?? Number.POSITIVE_INFINITY) * 1000 <= now) return true

    const wasDead =
      rowState(textOf(image['shard'])) === 'dead' || (numberOf(image['redrives']) ?? 0) > 0 || isDiscarded(image)
    if (!wasDead) return false

    periods ??= readRetentionPeriods(system)
    return (numberOf(image['created']) ?? now) <= keptRowsOf(await periods, now).at
  }
}
