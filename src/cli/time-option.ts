import { systemClock } from '../base/clock.ts'
import { readTypedTime } from '../base/time.ts'
import { time } from '../ops/words.ts'
import type { Io } from './io.ts'

/**
 * Reads the value of an option such as `--from`, and says on standard error how it was read. Returns ms since 1970.
 * `direction`: whether `2h` means two hours ago, or two hours from now.
 */
export function timeOption(io: Io, option: string, text: string, direction: 'past' | 'future' = 'past'): number {
  const at = readTypedTime(option, text, systemClock.now(), direction)
  io.err(`${option} ${text.trim()} is ${time(at)} (UTC).\n`)
  return at
}
