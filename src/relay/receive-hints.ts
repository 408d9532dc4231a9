import { errorName } from '../base/errors.ts'
import { relayGroup } from '../dispatch/groups/relay-group.ts'
import { formatSequence } from '../event/event.ts'
import { keyText } from '../table/row.ts'
import { fireTimers } from './fire-timers.ts'
import { mergeHints, readHint } from './hints/hint.ts'
import type { RelayRun } from './run.ts'

/**
 * After an outage, the relay searches a group's older rows for events that a destination missed. If the destination is
 * still down, those reads are wasted. So after a search that leaves rows pending, the next long search waits this many
 * milliseconds per row read: 50 s after 1,000 rows. That caps wasted reads at 20 rows per second for each group and
 * process.
 */
const WAIT_PER_ROW_MS = 50

/**
 * Processes messages from the relay's internal SQS queues. It sends the busy groups that a stream invocation has passed
 * on, and fires the timers that are due.
 *
 * Never rejects, so that SQS does not redeliver a message. A failed message would block its message group for minutes,
 * and the sweeper finds any unsent rows anyway.
 *
 * It never sends to those queues itself. The relay would then invoke itself in a chain, which Lambda's recursive loop
 * detection would stop.
 */
export async function receiveHints(run: RelayRun, bodies: readonly string[]): Promise<void> {
  const hints = bodies.flatMap((body) => readHint(body) ?? [])
  if (hints.length < bodies.length)
    run.logger.error('messages that are not hints were dropped', { messages: bodies.length - hints.length })
  if (hints.length > 0) run.marker.outlastThrottling()
  for (const [pk, until] of run.hints.nearUntil) if (until <= run.clock.now()) run.hints.nearUntil.delete(pk)
  const { groups, timers } = mergeHints(hints)
  await Promise.all([fireTimers(run, timers), ...groups.map(({ pk, sequences }) => takeOver(run, pk, sequences))])
}

/**
 * Sends a busy group that a stream invocation has passed on through SQS. This invocation blocks no stream shard, so it
 * has time to search the group's older rows for events that a destination missed during an outage.
 *
 * If rows stay pending anyway, the destination is probably still down, and the long search is suspended for this group.
 * The more rows the search read, the longer the suspension.
 */
async function takeOver(run: RelayRun, pk: string, sequences: readonly number[]): Promise<void> {
  const { nearUntil } = run.hints
  const looksFar = !nearUntil.has(pk)
  let rowsRead = 0
  const read: RelayRun['read'] = (image) => {
    rowsRead += 1
    return run.read(image)
  }
  let left = sequences
  try {
    const { settled } = await relayGroup({ ...run, read }, { pk, sequences, bounded: true, looksFar })
    left = sequences.filter((sequence) => !settled.has(keyText({ pk, sk: formatSequence(sequence) })))
  } catch (error) {
    run.logger.warn('group could not be read', { reason: errorName(error) })
  }
  if (left.length === 0) return
  run.telemetry.count('leftToSweeper', left.length)
  if (looksFar) nearUntil.set(pk, run.clock.now() + rowsRead * WAIT_PER_ROW_MS)
}
