import { errorName } from '../base/errors.ts'
import { relayGroup } from '../engine/groups/relay-group.ts'
import { formatSequence } from '../event/event.ts'
import { keyText } from '../table/row.ts'
import { fireTimers } from './fire-timers.ts'
import { mergeHints, readHint } from './hints/hint.ts'
import type { RelayRun } from './run.ts'

/** So looks in vain cost a process at most 20 rows a second in each group. ms */
const WAIT_PER_ROW_MS = 50

/**
 * Sends the rows that hand-overs and wake-ups name. Never rejects, so no message comes again: it would hold up the later
 * ones of its group for minutes, and the sweeper finds what is left. It sends no hints, because Lambda stops a function
 * that keeps invoking itself through a queue.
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
 * No shard waits for a receiver. So it looks far back for rows that a destination has missed, and a group catches up with
 * its first hand-over after an outage. If rows stay pending, the next look has to wait: the longer, the more this one has read.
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
