import type { GroupedTimer, ScheduledRow } from '../table/grouped-timer.ts'
import { type Group, groupKey } from '../table/row.ts'
import { handOverTimers } from './hints/send-hints.ts'
import { FEW_TIMERS, joinGroup } from './join-group.ts'
import type { RelayRun } from './run.ts'

/*
 * Who fires a group's timers? Only one transaction at a time can extend a group, and a lost one costs as much as a
 * successful one. So in an invocation, each group's timers wait in one line. Between invocations, the FIFO queue for
 * hand-overs does the same:
 *
 *   caller      hands a group's remaining timers over
 *   wake-up     if they are many, or after any lost race. A burst of timers causes many wake-ups at once
 *   sweeper     only if another process has changed one of them. It must be able to fire them without the relay
 *   hand-over   never
 *
 * If the hand-over fails, the caller goes on by itself.
 */

export type TimerCaller = 'wake-up' | 'sweeper' | 'hand-over'

/**
 * Adds due timers to the lines of their groups, earliest first. Resolves once they have fired, were handed over, or were
 * left to the next sweep. Never rejects.
 */
export type TimerLines = (timers: readonly GroupedTimer[]) => Promise<void>

export function createTimerLines(run: RelayRun, caller: TimerCaller): TimerLines {
  const lineEnds = new Map<string, Promise<void>>()
  const handedOver = new Set<string>()

  const fire = async (pk: string, group: Group, timers: readonly ScheduledRow[]): Promise<void> => {
    const handOver = async (left: readonly ScheduledRow[]): Promise<boolean> => {
      const isTaken = await handOverTimers(run, pk, left)
      if (isTaken) handedOver.add(pk)
      return isTaken
    }

    // Later timers follow those that were handed over, so that they do not overtake them.
    const isBusy = handedOver.has(pk) || (caller === 'wake-up' && timers.length > FEW_TIMERS)
    if (isBusy && (await handOver(timers))) return

    await joinGroup(run, group, timers, async (left, lost) => {
      const givesWay = caller === 'wake-up' || (caller === 'sweeper' && lost === 'stale')
      return givesWay && (await handOver(left))
    })
  }

  const addToLine = async ([pk, timers]: [string, readonly GroupedTimer[]]): Promise<void> => {
    const [{ source, group }] = timers as [GroupedTimer]
    const end = Promise.resolve(lineEnds.get(pk)).then(() => fire(pk, { source, group }, timers))
    lineEnds.set(pk, end)
    await end
    if (lineEnds.get(pk) === end) lineEnds.delete(pk)
  }

  return async (timers) => {
    const earliestFirst = timers.toSorted((a, b) => a.due - b.due)
    await Promise.all([...Map.groupBy(earliestFirst, groupKey)].map(addToLine))
  }
}
