import { type Clock, nextImmediate, systemClock } from '../base/clock.ts'
import { checkOptionsLeniently } from '../base/lenient-options.ts'
import { invalidSetting } from '../base/options.ts'

/** A clock that moves only when you call `advance`. */
export type ManualClock = Clock & {
  /** Moves the time forward. Every `sleep` that ends within `ms` resolves at its own time, in order, also new ones. */
  readonly advance: (ms: number) => Promise<void>
  /** The number of calls of `sleep` that are waiting. A test can wait until the code under test sleeps. */
  readonly sleepers: () => number
  /** When the next `sleep` ends, in ms since 1970. Undefined if none is waiting. */
  readonly nextWake: () => number | undefined
}

type Sleeper = { readonly at: number; readonly wake: () => void }

/**
 * Creates a clock for tests. It starts at `start`, in ms since 1970. `random` always returns 0.5. `id` counts up, from
 * `00000000-0000-4000-8000-000000000001`.
 */
export function createManualClock(start = 1_700_000_000_000): ManualClock {
  let now = start
  let ids = 0
  const waiting = new Set<Sleeper>()

  const next = (): Sleeper | undefined => [...waiting].reduce<Sleeper | undefined>(earlier, undefined)

  return {
    now: () => now,
    random: () => 0.5,
    id: () => `00000000-0000-4000-8000-${(++ids).toString(16).padStart(12, '0')}`,
    sleepers: () => waiting.size,
    nextWake: () => next()?.at,
    sleep: (ms, signal) =>
      new Promise((resolve, reject) => {
        if (signal?.aborted) return reject(signal.reason)
        const abort = (): void => {
          waiting.delete(sleeper)
          reject(signal?.reason)
        }
        const wake = (): void => {
          waiting.delete(sleeper)
          signal?.removeEventListener('abort', abort)
          resolve()
        }
        const sleeper: Sleeper = { at: now + Math.max(0, ms), wake }
        signal?.addEventListener('abort', abort, { once: true })
        waiting.add(sleeper)
      }),
    advance: async (ms) => {
      const end = now + ms
      await nextImmediate()
      for (let sleeper = next(); sleeper !== undefined && sleeper.at <= end; sleeper = next()) {
        now = Math.max(now, sleeper.at)
        sleeper.wake()
        await nextImmediate()
      }
      now = end
    },
  }
}

function earlier(first: Sleeper | undefined, second: Sleeper): Sleeper {
  return first === undefined || second.at < first.at ? second : first
}

/** The settings of a faster clock. Processes with the same settings have the same time. */
export type TimeScale = {
  /** How many times faster than real time the clock runs. Greater than 0. */
  readonly speed: number
  /** The time at which this clock and the machine's clock are equal, in ms since 1970. */
  readonly origin: number
}

/**
 * Creates a clock that runs faster than the machine's. So code that waits for minutes can be tested in seconds. Timers
 * are exact to about 1 ms of real time, which is `speed` ms of this clock.
 */
export function scaledClock(scale: TimeScale): Clock {
  checkOptionsLeniently('scale', scale, { speed: true, origin: true } satisfies Record<keyof TimeScale, true>)
  const { speed, origin } = scale
  if (!(speed > 0 && Number.isFinite(speed))) throw invalidSetting('speed', 'must be a number greater than 0')
  if (speed === 1) return systemClock
  return {
    ...systemClock,
    now: () => Math.floor(origin + (systemClock.now() - origin) * speed),
    // Timers ignore fractions, so without rounding up they would end too early.
    sleep: (ms, signal) => systemClock.sleep(Math.ceil(ms / speed), signal),
  }
}

/** A clock that can jump forward. */
export type SkippingClock = Clock & {
  /** Jumps to this time, in ms since 1970. Every `sleep` that ends before it resolves. */
  readonly skipTo: (time: number) => void
  readonly hasSkipped: () => boolean
}

export function skippingClock(clock: Clock): SkippingClock {
  let skipped = 0
  const naps = new Set<AbortController>()
  const now = (): number => clock.now() + skipped
  /** Returns true if `skipTo` has interrupted it. */
  const nap = async (ms: number, signal: AbortSignal | undefined): Promise<boolean> => {
    if (signal?.aborted) throw signal.reason
    const end = new AbortController()
    const abort = (): void => end.abort(signal?.reason)
    signal?.addEventListener('abort', abort, { once: true })
    naps.add(end)
    try {
      await clock.sleep(Math.max(0, ms), end.signal)
      return false
    } catch (error) {
      if (error === SKIPPED) return true
      throw error
    } finally {
      naps.delete(end)
      signal?.removeEventListener('abort', abort)
    }
  }
  return {
    ...clock,
    now,
    sleep: async (ms, signal) => {
      const end = now() + ms
      while (await nap(end - now(), signal)) if (now() >= end) return
    },
    hasSkipped: () => skipped > 0,
    skipTo: (time) => {
      skipped += Math.max(0, time - now())
      for (const end of naps) end.abort(SKIPPED)
    },
  }
}

const SKIPPED = new Error('time was left out')

/** The longest delay of a timer in Node. A longer one would fire at once. */
const LONGEST_TIMER_MS = 2_147_483_647

/** Lets a loop sleep until there is something to do. */
type Waker = {
  /** Ends the current wait, or the next one. */
  readonly wake: () => void
  /** Resolves after `wake`, at the time `until`, or when the signal aborts. */
  readonly wait: (until: number | undefined) => Promise<void>
}

export function createWaker(clock: Clock, stopped: AbortSignal): Waker {
  let woken = false
  let current: AbortController | undefined
  const wake = (): void => {
    woken = true
    current?.abort(new Error('woken'))
  }
  stopped.addEventListener('abort', wake, { once: true })
  return {
    wake,
    wait: async (until) => {
      if (!woken) {
        current = new AbortController()
        const ms = until === undefined ? LONGEST_TIMER_MS : Math.max(1, until - clock.now())
        await clock.sleep(Math.min(ms, LONGEST_TIMER_MS), current.signal).catch(() => {})
        current = undefined
      }
      woken = false
    },
  }
}
