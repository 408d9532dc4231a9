/** The most starts in any window of `ms`. */
export function peakOf(starts: readonly number[], ms: number): number {
  const sorted = starts.toSorted((one, other) => one - other)
  let from = 0
  return sorted.reduce((peak, start, n) => {
    while (start - (sorted[from] ?? 0) >= ms) from += 1
    return Math.max(peak, n - from + 1)
  }, 0)
}

/** Which part of a limit was used between the first and the last start. */
export function useOf(starts: readonly number[], { runs, perSeconds }: { runs: number; perSeconds: number }): number {
  const span = starts.reduce((a, b) => Math.max(a, b)) - starts.reduce((a, b) => Math.min(a, b))
  return ((starts.length - 1) * perSeconds * 1000) / runs / span
}
