import { findTimer } from '../../ops/find/dynamo-timer.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { ifAllowed } from '../../ops/unchecked.ts'
import type { EventLine } from './api.ts'

/* Moving a timer cancels its event, and writes another. The old row does not say so itself. */

/** Marks each canceled event whose timer has a later one among `lines`. They must have their labels. */
export function markMoved<Line extends EventLine>(lines: readonly Line[]): readonly Line[] {
  const byTimer = Map.groupBy(lines, ({ source, timer }) => JSON.stringify([source, timer]))
  const isMoved = ({ stateName, source, timer, created = 0 }: Line): boolean =>
    stateName === 'canceled' &&
    timer !== undefined &&
    (byTimer.get(JSON.stringify([source, timer])) ?? []).some((other) => (other.created ?? 0) > created)
  return lines.map((line) => (isMoved(line) ? { ...line, isMoved: true } : line))
}

/** Like `markMoved`, for one event. It reads the timer's pointer. */
export async function markIfMoved<Line extends EventLine>(system: CheckedSystem, line: Line): Promise<Line> {
  const { id, stateName, source, timer, key = id } = line
  if (stateName !== 'canceled' || source === undefined || timer === undefined) return line

  const latest = await ifAllowed(findTimer(system, { source, timer }), '', new Set())
  if (latest === undefined || latest === 'expired') return line
  const isLatest = 'id' in latest ? latest.id === id : 'key' in latest && latest.key === key
  return isLatest ? line : { ...line, isMoved: true }
}
