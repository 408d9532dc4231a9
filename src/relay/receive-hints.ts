import { errorName } from '../base/errors.ts'
import { relayGroup } from '../engine/groups/relay-group.ts'
import { formatSequence } from '../event/event.ts'
import { keyText } from '../table/row.ts'
import { fireTimers } from './fire-timers.ts'
import { mergeHints, readHint } from './hints/hint.ts'
import type { RelayRun } from './run.ts'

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
  const { groups, timers } = mergeHints(hints)
  await Promise.all([fireTimers(run, timers), ...groups.map(({ pk, sequences }) => takeOver(run, pk, sequences))])
}

async function takeOver(run: RelayRun, pk: string, sequences: readonly number[]): Promise<void> {
  let left = sequences
  try {
    const { settled } = await relayGroup(run, { pk, sequences, bounded: true })
    left = sequences.filter((sequence) => !settled.has(keyText({ pk, sk: formatSequence(sequence) })))
  } catch (error) {
    run.logger.warn('group could not be read', { reason: errorName(error) })
  }
  if (left.length > 0) run.telemetry.count('leftToSweeper', left.length)
}
