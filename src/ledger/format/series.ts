/**
 * A count of repeated occurrences, such as a handler's consecutive failures. `since` is the time of the first one and
 * `at` of the latest, in epoch milliseconds.
 */
export type Series = { readonly count: number; readonly since: number; readonly at: number }

/** Counts one more occurrence at the time `at`. If `series` is undefined, starts a new count at 1. */
export function extendSeries(series: Series | undefined, at: number): Series {
  return { count: (series?.count ?? 0) + 1, since: series?.since ?? at, at }
}

/** The average time between two occurrences, in ms. */
export const meanGap = ({ count, since, at }: Series): number => (at - since) / Math.max(1, count - 1)

/** Estimates how many occurrences came at or after `from`. It assumes that they were evenly spaced. */
export function countSince(series: Series, from: number): number {
  if (series.since >= from) return series.count
  return series.at < from ? 0 : 1 + Math.floor((series.at - from) / meanGap(series))
}
