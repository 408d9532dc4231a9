/** Like `Number`, but returns NaN where that throws, as for an object whose `toString` is not a function. */
export function toNumber(value: unknown): number {
  try {
    return Number(value)
  } catch {
    return Number.NaN
  }
}
