import { type Clock, ENDED } from './clock.ts'

/** The time is counted in steps. So if the whole process stands still, the work loses only one step. */
const STEPS = 10

/**
 * Waits for `work` for `ms`, and after that returns or throws what `late` does. Nothing ends a worker's process as
 * Lambda would, so late work goes on, but its result is ignored.
 */
export async function withinTime<Result>(
  clock: Clock,
  ms: number,
  work: Promise<Result>,
  late: () => Result,
): Promise<Result> {
  const timer = new AbortController()
  const expire = async (): Promise<Result> => {
    for (let step = 0; step < STEPS; step += 1) await clock.sleep(ms / STEPS, timer.signal)
    return late()
  }
  try {
    return await Promise.race([work, expire()])
  } finally {
    timer.abort(ENDED)
  }
}
