import { errorName } from '../base/errors.ts'
import { relayGroup } from '../engine/groups/relay-group.ts'
import { formatSequence } from '../event/event.ts'
import { keyText } from '../table/row.ts'
import { fireTimers } from './fire-timers.ts'
import { mergeHints, readHint } from './hints/hint.ts'
import type { RelayRun } from './run.ts'

/**
 * Rate-limits the search through a group's older rows for missed events. If rows stay pending after a search, the next
 * search waits this many milliseconds per row read, so 50 s after 1,000 rows. That caps wasted reads at 20 rows per
 * second for each group and process.
 */
const WAIT_PER_ROW_MS = 50

/**
 * Processes messages from the relay's internal queues: sends the groups that were handed over, and fires the timers
 * that are due.
 *
 * Never rejects, so that SQS does not redeliver a message. A failed message would block its message group for minutes,
 * and the sweeper finds any unsent rows anyway. This function never sends to those queues itself, because Lambda's
 * recursive loop detection would stop the function.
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
 * Sends a group that arrived through the hand-over queue. Unlike a stream invocation, this one blocks no shard, so it
 * has time to search the group's older rows for events that a destination missed during an outage.
 *
 * If rows stay pending, that search is suspended for this group. The more rows it read, the longer the cooldown.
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
