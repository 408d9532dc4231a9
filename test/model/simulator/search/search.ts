import type { Simulator } from '../simulator.ts'
import { direct } from './director.ts'
import type { Act, Scenario } from './scenario.ts'
import { type Branch, follow, type Schedule } from './schedule.ts'

const STUCK_MS = 20 * 60_000
const STUCK_STEPS = 20_000
/** How long the simulator keeps running after it becomes idle, so that lagging indexes catch up. */
const REST_MS = 1000

export type Run = Pick<Simulator, 'violations' | 'transcript'> & {
  readonly schedule: Schedule
  readonly branches: readonly Branch[]
}

/** Runs one schedule. It stops early if it reaches a state in `known`, which an earlier run has already explored. */
export async function play(scenario: Scenario, schedule: Schedule, known = new Set<string>()): Promise<Run> {
  const setting = scenario.open()
  const { scheduler, violations, violation, transcript, stopFaults } = setting.simulator
  const course = follow(schedule)
  const states: string[] = []
  let isSearching = false
  let isKnown = false
  const director = direct(setting, {
    course: () => (isSearching && !isKnown ? course : undefined),
    onState: (fingerprint) => {
      if (!isSearching || !course.isSpent() || isKnown) return
      const state = fingerprint()
      states.push(state)
      isKnown = known.has(state)
    },
  })
  const isOver = (): boolean => isKnown || violations.length > 0
  /** Calls `step`, and advances virtual time until the simulator is idle. */
  const settle = async (step = (): void => {}): Promise<void> => {
    const end = scheduler.now() + STUCK_MS
    const isStuck = (): boolean => scheduler.now() >= end || scheduler.steps() > STUCK_STEPS
    scheduler.in(0, step)
    await scheduler.run(isOver, scheduler.now())
    do {
      await scheduler.run(() => isOver() || isStuck() || director.isAtRest(), end)
      await scheduler.run(() => isOver() || isStuck(), scheduler.now() + REST_MS)
      if (isStuck() && !isOver())
        violation('stuck: the system was still busy at the limit of virtual time or scheduler steps')
    } while (!isOver() && !director.isAtRest())
  }
  const perform = async (acts: Iterable<Act> = []): Promise<void> => {
    for (const act of acts) await settle(() => director.begin(act))
  }

  if (setting.given !== undefined) await settle()
  await perform(setting.given)
  isSearching = true
  await settle()
  while (isSearching && !isOver()) await settle(() => (isSearching = director.proceed()))
  if (!isOver()) {
    stopFaults()
    await perform(setting.repairs?.())
  }
  if (!isOver()) setting.checkEnd?.()
  if (!course.isSpent() && !isOver())
    violation('the run ended with steps of the schedule unused; the code or scenario has changed since it was recorded')
  for (const state of states) known.add(state)
  return { schedule, violations, transcript, branches: course.branches }
}

export type Result = {
  /** How many schedules were played with no fault, with one, and so on. */
  readonly counts: readonly number[]
  readonly failure?: Run
}

/** Plays all schedules with no fault, then with one, and so on. So the first failure has the fewest faults. */
export async function search(scenario: Scenario, maxFaults: number): Promise<Result> {
  const known = new Set<string>()
  const counts: number[] = []
  let schedules: Schedule[] = [[]]
  for (let faults = 0; faults <= maxFaults; faults++) {
    const deeper: Schedule[] = []
    for (const [n, schedule] of schedules.entries()) {
      const run = await play(scenario, schedule, known)
      if (run.violations.length > 0) return { counts: [...counts, n + 1], failure: run }
      for (const branch of run.branches) {
        if (!branch.isFault) schedules.push([...schedule, branch])
        else if (faults < maxFaults) deeper.push([...schedule, branch])
      }
    }
    counts.push(schedules.length)
    schedules = deeper
  }
  return { counts }
}
