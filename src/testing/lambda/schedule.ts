import type { Clock } from '../../base/clock.ts'
import type { Source } from '../wait.ts'
import type { InvokeOutcome, LocalFunction } from './function.ts'

/** The event that a scheduled function receives. It is a subset of the event that EventBridge Scheduler sends. */
export type ScheduledEvent = { readonly source: 'aws.scheduler'; readonly time: string }

/**
 * A function that runs on a schedule, such as the sweeper. `run()` invokes it immediately, and `stop()` ends the
 * schedule.
 * @opaque
 */
export type Schedule = Source & {
  readonly function: LocalFunction<ScheduledEvent>
  /** Invokes the function now. The schedule does not change. */
  readonly run: () => Promise<InvokeOutcome>
}

type ScheduleDependencies = {
  readonly clock: Clock
  readonly function: LocalFunction<ScheduledEvent>
  readonly onActivity: () => void
}

/**
 * Invokes a function every `everyMs` milliseconds on the test kit's clock, even if the last invocation is still
 * running.
 */
export function createSchedule(
  everyMs: number,
  { clock, function: target, onActivity }: ScheduleDependencies,
): Schedule {
  const stopped = new AbortController()
  const inFlight = new Set<Promise<InvokeOutcome>>()

  const run = (): Promise<InvokeOutcome> => {
    const running = target
      .invoke({ source: 'aws.scheduler', time: new Date(clock.now()).toISOString() })
      .finally(() => {
        inFlight.delete(running)
        onActivity()
      })
    inFlight.add(running)
    return running
  }

  const loop = async (): Promise<void> => {
    for (let next = clock.now() + everyMs; ; next = Math.max(next + everyMs, clock.now())) {
      await clock.sleep(Math.max(0, next - clock.now()), stopped.signal)
      void run()
    }
  }
  const finished = loop().catch(() => {})

  return {
    function: target,
    run,
    pending: () => (inFlight.size === 0 ? [] : [`${inFlight.size} invocations of ${target.name}`]),
    catchUp: async () => {},
    stop: async () => {
      stopped.abort(new Error('the schedule was stopped'))
      await finished
      await target.stop()
      await Promise.all(inFlight)
    },
  }
}
