const RELATIVE = new Intl.RelativeTimeFormat('en', { numeric: 'auto', style: 'short' })
const DAYS = { unit: 'day', size: 86_400_000 } as const
const SMALLER_UNITS = [
  { unit: 'second', size: 1000, limit: 60 },
  { unit: 'minute', size: 60_000, limit: 60 },
  { unit: 'hour', size: 3_600_000, limit: 24 },
] as const

/**
 * Formats a distance from now: `in 7 days`, or `5 min. ago` if it is negative. A future time is rounded to the nearest
 * unit. An age is rounded down, so that it agrees with a duration beside it, such as `for 5 min 40 s`.
 */
export function relativeTime(ms: number): string {
  const round = ms < 0 ? Math.floor : Math.round
  const countOf = (size: number): number => round(Math.abs(ms) / size)
  const { unit, size } = SMALLER_UNITS.find((one) => countOf(one.size) < one.limit) ?? DAYS
  return RELATIVE.format(Math.sign(ms) * countOf(size), unit)
}
