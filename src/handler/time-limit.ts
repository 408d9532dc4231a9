import { type Clock, ENDED } from '../base/clock.ts'
import { TIMEOUT_SUFFIX } from '../base/stored-texts.ts'
import { watchEventLoop } from './event-loop-lag.ts'
import type { Task } from './task.ts'

/** How long a handler may go on after its signal has aborted, in ms. */
const GRACE_MS = 2000

/** How a run has reached its time limit. */
export type Timeout = {
  readonly error: Error
  /** The deadline of its function or lease came before its `timeoutSeconds`. */
  readonly isCutShort: boolean
  readonly wasBlocked: boolean
}

/** The `timeoutSeconds` of one run. The deadline of the invocation ends it too. */
export type TimeLimit = {
  /** Aborts when the limit is reached. */
  readonly signal: AbortSignal
  /** When the limit is reached, in ms since 1970. */
  readonly end: number
  /** Undefined until the limit is reached. It asks the clock, because a busy handler delays the timer. */
  readonly reached: () => Timeout | undefined
  /** Resolves if the handler still runs two seconds after its whole `timeoutSeconds`, and after `committed`. Otherwise never. */
  readonly ignored: (committed: () => Promise<unknown> | undefined) => Promise<'ignored'>
  readonly stop: () => void
}

export function startTimeLimit(clock: Clock, seconds: number, time: Task['time']): TimeLimit {
  const begun = clock.now()
  const wholeEnd = begun + seconds * 1000
  const end = Math.min(wholeEnd, time.deadline)
  const abort = new AbortController()
  const timer = new AbortController()
  const wasBlocked = watchEventLoop(clock, seconds * 1000, timer.signal)
  let timeout: Timeout | undefined

  const expire = (): Timeout => {
    if (timeout !== undefined) return timeout
    const isCutShort = end < wholeEnd || (time.signal.aborted && clock.now() < end)
    const message = isCutShort
      ? `the handler's time ended before its timeoutSeconds (${seconds} s)`
      : `the handler has not ended after ${seconds} s ${TIMEOUT_SUFFIX}`
    const error = Object.assign(new Error(message), { name: 'TimeoutError' })
    timeout = { error, isCutShort, wasBlocked: wasBlocked() }
    abort.abort(error)
    return timeout
  }
  // The timer starts before the handler, which may block at once.
  const expired = clock.sleep(Math.max(0, end - begun), timer.signal).then(expire)
  const ignored: TimeLimit['ignored'] = async (committed) => {
    // The function or lease ends sooner than the grace would.
    if ((await expired).isCutShort) return never()
    await committed()
    await clock.sleep(GRACE_MS, timer.signal)
    return 'ignored'
  }
  return {
    signal: AbortSignal.any([time.signal, abort.signal]),
    end,
    reached: () => (clock.now() > end || time.signal.aborted ? expire() : timeout),
    // It rejects when the timer is stopped.
    ignored: (committed) => ignored(committed).catch(never),
    stop: () => timer.abort(ENDED),
  }
}

const never = (): Promise<never> => new Promise(() => {})
