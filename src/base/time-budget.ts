import type { Clock } from './clock.ts'

/** The timeout of one AWS call in milliseconds, including the SDK's own retries. */
export const LONGEST_CALL_MS = 5_000
/**
 * A call that fails within this time has failed fast, so repeating it delays a batch only a little. Throttling must
 * count as fast, and the SDK pauses for up to a second between a throttled call's two requests.
 */
export const FAST_FAILURE_MS = 1_500
/**
 * The milliseconds reserved at the end of an invocation, for awaiting outstanding responses and marking rows as
 * relayed.
 */
const MARGIN_MS = 5_000

/** Tracks the deadline of one Lambda invocation, and applies timeouts to its AWS calls. */
export type TimeBudget = {
  /** Returns true once the Lambda timeout is so close that no new work should start. */
  readonly over: () => boolean
  /** The time at which `over` starts to return true, in epoch milliseconds. */
  readonly end: number
  /**
   * Runs `send` with a timeout of 5 s, or half of the invocation's remaining time if that is less. On timeout, the
   * signal aborts and the call rejects with a `TimeoutError`, even if `send` ignores the signal.
   */
  readonly call: <T>(send: (signal: AbortSignal) => Promise<T>) => Promise<T>
}

type Call = { readonly end: number; readonly expire: () => void }

/**
 * The abort reason that stops the timeout timer once no call is in flight. One Error object is reused, because creating
 * an Error is slow.
 */
const NO_CALLS = new Error('no call is under way')

/**
 * Creates the time budget for an invocation that has `remainingMs` left. No new work starts in the last 5 s, or in the
 * last quarter of the time if `remainingMs` is under 20 s.
 */
export function createTimeBudget(clock: Clock, remainingMs: number): TimeBudget {
  const hardEnd = clock.now() + remainingMs
  const end = hardEnd - Math.min(MARGIN_MS, remainingMs / 4)
  /** The calls in flight. They share one timer, because a timer per call would take a tenth of the relay's CPU time. */
  const calls = new Set<Call>()
  let timer = new AbortController()

  const watch = async (stop: AbortSignal): Promise<void> => {
    while (calls.size > 0 && !stop.aborted) {
      const next = Math.min(...[...calls].map((call) => call.end))
      // The next deadline may already have passed, if the process was frozen or starved of CPU.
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
        // `watch` rejects when the timer is aborted, which is expected.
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
