import { commandLine } from '../../ops/command-line.ts'
import type { DiscardedEvent } from '../../ops/replay/find-missing.ts'
import type { ReplayOptions } from '../../ops/replay/replay.ts'
import type { ObservedSummary } from '../../ops/replay/replay-summary.ts'
import { flagsOf } from '../../ops/replay/unfinished.ts'
import { type Block, commandBlock } from '../report.ts'

/** A command with more ids does not fit on a screen. */
export const IDS_IN_COMMAND = 20

const START = 'To send the discarded events, start with this dry run:'

/**
 * Suggests the command that sends the discarded events which `--missing` has left out. It adds `--out-of-order` only to
 * a list of ids, where that flag can affect no other event.
 */
export function adviseOnDiscarded(
  { discarded = {}, leftBecause = {} }: ObservedSummary,
  request: ReplayOptions,
  events: readonly DiscardedEvent[],
): Block {
  const inOutbox = (leftBecause.discarded ?? 0) > events.length
  if (Object.keys(discarded).length === 0 && !inOutbox) return false

  const flags = flagsOf({ ...request, withDiscarded: true })
  if (inOutbox || events.length > IDS_IN_COMMAND)
    return [START, commandBlock(commandLine('replay', [], { ...flags, scan: request.group === undefined }))]

  const ofList = { ...flags, source: undefined, group: undefined, from: undefined, to: undefined }
  const isOvertaken = events.some((event) => event.isOvertaken)
  const ids = events.map(({ id }) => id)
  return [
    isOvertaken && 'A discarded event would run after later events of its group. See "Later events" in the runbook.',
    START,
    commandBlock(commandLine('replay', ids, { ...ofList, 'out-of-order': isOvertaken || request.outOfOrder })),
  ]
}
