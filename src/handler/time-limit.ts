import { type Clock, ENDED } from '../base/clock.ts'
import type { Task } from './task.ts'

/** How long a handler may go on after its signal has aborted, in ms. */
const GRACE_MS = 2000

/** The `timeoutSeconds` of one run. */
export type TimeLimit = {
  /** Aborts at the limit, or at the deadline of the invocation. */
  readonly signal: AbortSignal
  /** When the limit is reached, in ms since 1970. */
  readonly end: number
  /** The `TimeoutError`, once the limit is reached. It asks the clock, because a busy handler delays the timer. */
  readonly reached: () => Error | undefined
  /** Resolves if the handler still runs two seconds after the limit, and after `committed`. Otherwise never. */
  readonly ignored: (committed: () => Promise<unknown> | undefined) => Promise<'ignored'>
  readonly stop: () => void
}

/** Undefined without the option, or if the invocation ends first. */
export function startTimeLimit(clock: Clock, seconds: number | undefined, time: Task['time']): TimeLimit | undefined {
  const end = clock.now() + (seconds ?? 0) * 1000
  if (seconds === undefined || end > time.deadline) return undefined
  const abort = new AbortController()
  const timer = new AbortController()
  const expire = (): void => {
    const message = `the handler has not ended after ${seconds} s (timeoutSeconds)`
    abort.abort(Object.assign(new Error(message), { name: 'TimeoutError' }))
  }
  const ignored: TimeLimit['ignored'] = async (committed) => {
    await clock.sleep(end - clock.now(), timer.signal)
    expire()
    await committed()
    await clock.sleep(GRACE_MS, timer.signal)
    return 'ignored'
  }
  return {
    signal: AbortSignal.any([time.signal, abort.signal]),
    end,
    reached: () => {
      if (clock.now() > end) expire()
      return abort.signal.reason
    },
    // It rejects when the timer is stopped.
    ignored: (committed) => ignored(committed).catch(() => new Promise(() => {})),
    stop: () => timer.abort(ENDED),
  }
}
