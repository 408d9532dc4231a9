import { errorName } from '../base/errors.ts'
import { relayGroup } from '../dispatch/groups/relay-group.ts'
import { formatSequence } from '../event/event.ts'
import { keyText } from '../table/row.ts'
import type { UnsettledRow } from './decide-retry.ts'
import { pendingReasonOf } from './pending-reasons.ts'
import type { RelayRun } from './run.ts'

/**
 * After an outage, the relay searches a group's older rows for events that a destination missed. If the destination is
 * still down, those reads are wasted. So after a search that leaves rows pending, the next long search waits this many
 * milliseconds per row read: 50 s after 1,000 rows. That caps wasted reads at 20 rows per second for each group and
 * process.
 */
const WAIT_PER_ROW_MS = 50

/**
 * Sends a busy group that a stream invocation has passed on through SQS. This invocation blocks no stream shard, so it
 * has time to search the group's older rows for events that a destination missed during an outage.
 *
 * If rows stay pending anyway, the destination is probably still down, and the long search is suspended for this group.
 * The more rows the search read, the longer the suspension. Returns those of `sequences` that stay pending.
 */
export async function takeOver(
  run: RelayRun,
  pk: string,
  sequences: readonly number[],
): Promise<readonly UnsettledRow[]> {
  const { nearUntil } = run.hints
  const reach = nearUntil.has(pk) ? 'near' : 'far'
  let rowsRead = 0
  let hasReadPending = false
  const read: RelayRun['read'] = (image) => {
    rowsRead += 1
    const parsed = run.read(image)
    hasReadPending ||= parsed.kind === 'pending'
    return parsed
  }

  const keys = sequences.map((sequence) => ({ pk, sk: formatSequence(sequence) }))
  let left: readonly UnsettledRow[]
  try {
    const { settled, heldBack } = await relayGroup({ ...run, read }, { pk, sequences, reach })
    left = keys
      .filter((key) => !settled.has(keyText(key)))
      .map((key) => ({ key, pendingReason: pendingReasonOf(run, heldBack) }))
  } catch (error) {
    run.logger.warn('group could not be read', { reason: errorName(error) })
    left = keys.map((key) => ({ key, pendingReason: 'unread' }))
  }

  if (left.length > 0 && reach === 'far') nearUntil.set(pk, run.clock.now() + rowsRead * WAIT_PER_ROW_MS)
  // The destination is back if it has accepted these rows.
  if (left.length === 0 && hasReadPending) nearUntil.delete(pk)
  return left
}
