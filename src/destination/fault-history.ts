import type { Clock } from '../base/clock.ts'

/** After this time, the first rows of a fault are due, and the sweeper takes over. */
const BRIEF_MS = 120_000
/** A failure after so long a time without one begins a new fault. */
const FORGET_MS = 60_000

/**
 * How a destination has failed in the last minute.
 *
 * - `slow`: its latest failure was a timeout, or took longer than `FAST_FAILURE_MS`.
 * - `brief`: it fails fast, and has done so for less than two minutes.
 * - `lasting`: it has failed for longer, either as a whole or for each class of events that fails.
 */
export type Fault = 'none' | 'brief' | 'slow' | 'lasting'

type FaultHistory = {
  readonly fault: () => Fault
  readonly failed: (classes: readonly string[], isSlow: boolean) => void
  readonly answered: (classes: readonly string[]) => void
}

/** The first and the latest of a series of failures, in epoch milliseconds. An answer ends the series. */
type Series = { readonly first: number; readonly latest: number; hasEnded?: true }

/**
 * Remembers a destination's failures. A fault outlives an answer, because other rows of the batch may still be unsent.
 * Classes are counted separately, so that a type that is denied for good does not look brief after each healthy event.
 */
export function createFaultHistory({ now }: Pick<Clock, 'now'>): FaultHistory {
  const byClass = new Map<string, Series>()
  let whole: Series | undefined
  let wasSlow = false

  const isRecent = ({ latest }: Series): boolean => now() - latest < FORGET_MS
  const isBrief = (series: Series): boolean => isRecent(series) && series.latest - series.first < BRIEF_MS
  const extend = (series: Series | undefined): Series => ({
    first: series !== undefined && isRecent(series) && !series.hasEnded ? series.first : now(),
    latest: now(),
  })

  return {
    fault: () => {
      if (whole === undefined || !isRecent(whole)) return 'none'
      if (wasSlow) return 'slow'
      return isBrief(whole) && [...byClass.values()].some(isBrief) ? 'brief' : 'lasting'
    },
    failed: (classes, isSlow) => {
      wasSlow = isSlow
      whole = extend(whole)
      for (const [eventClass, series] of byClass) if (!isRecent(series)) byClass.delete(eventClass)
      for (const eventClass of classes) byClass.set(eventClass, extend(byClass.get(eventClass)))
    },
    answered: (classes) => {
      if (whole === undefined) return
      for (const series of [whole, ...classes.map((eventClass) => byClass.get(eventClass))])
        if (series !== undefined) series.hasEnded = true
    },
  }
}
