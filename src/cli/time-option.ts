import { systemClock } from '../base/clock.ts'
import { readTypedTime } from '../base/time.ts'
import { formatTime } from '../ops/format.ts'
import type { Io } from './io.ts'

/**
 * Parses a time option such as `--from` into epoch milliseconds, and echoes the parsed time to stderr. `direction`
 * decides whether `2h` means two hours ago or two hours from now.
 */
export function timeOption(io: Io, option: string, text: string, direction: 'past' | 'future' = 'past'): number {
  const at = readTypedTime(option, text, systemClock.now(), direction)
  io.err(`${option} ${text.trim()} is ${formatTime(at)} (UTC).\n`)
  return at
}
