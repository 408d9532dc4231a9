import type { Clock } from './clock.ts'

/** The longest time for one call to AWS in ms, including the SDK's own retries. */
export const LONGEST_CALL_MS = 5_000
/** The time at the end of an invocation that is kept free for answers and marks, in ms. */
const MARGIN_MS = 5_000

/** The time of one invocation. */
export type TimeBudget = {
  /** True when no new work may start. */
  readonly over: () => boolean
  /** When `over` becomes true, in ms. */
  readonly end: number
  /**
   * Makes one call. It may take 5 s, or half of the time left if that is less. After that its signal aborts, and the call
   * rejects with a `TimeoutError` even if it ignores the signal.
   */
  readonly call: <T>(send: (signal: AbortSignal) => Promise<T>) => Promise<T>
}

type Call = { readonly end: number; readonly expire: () => void }

/** The reason that stops the timer. It is created once, because creating an error is slow. */
const NO_CALLS = new Error('no call is under way')

/**
 * `remainingMs` is the time that the invocation has left. No new work starts in its last 5 s. If there are less than 20
 * s, no new work starts in the last quarter.
 */
export function createTimeBudget(clock: Clock, remainingMs: number): TimeBudget {
  const hardEnd = clock.now() + remainingMs
  const end = hardEnd - Math.min(MARGIN_MS, remainingMs / 4)
  /** All calls share one timer. A timer for each call would cost the relay a tenth of its CPU. */
  const calls = new Set<Call>()
  let timer = new AbortController()

  const watch = async (stop: AbortSignal): Promise<void> => {
    while (calls.size > 0 && !stop.aborted) {
      const next = Math.min(...[...calls].map((call) => call.end))
      // The time may have passed already, if the process was frozen or had little CPU.
      await clock.sleep(Math.max(0, next - clock.now()), stop)
      const now = clock.now()
      for (const call of calls) {
        if (call.end > now) continue
        calls.delete(call)
        call.expire()
      }
    }
  }
  return {
    end,
    over: () => clock.now() >= end,
    call: async (send) => {
      const now = clock.now()
      const ms = Math.max(0, Math.min(LONGEST_CALL_MS, (hardEnd - now) / 2))
      const controller = new AbortController()
      const { promise: expired, reject } = Promise.withResolvers<never>()
      const expire = (): void => {
        const error = Object.assign(new Error(`no answer within ${Math.round(ms)} ms`), { name: 'TimeoutError' })
        controller.abort(error)
        reject(error)
      }
      const call = { end: now + ms, expire }
      calls.add(call)
      if (calls.size === 1) {
        timer = new AbortController()
        // It rejects when the timer is stopped.
        watch(timer.signal).catch(() => {})
      }
      try {
        return await Promise.race([send(controller.signal), expired])
      } finally {
        if (calls.delete(call) && calls.size === 0) timer.abort(NO_CALLS)
      }
    },
  }
}
