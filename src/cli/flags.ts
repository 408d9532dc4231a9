import { PER_SECOND } from '../ops/pace.ts'
import { usageError } from './io.ts'

/** Reads a flag such as `--limit 20`. Throws a usage error if it is not a whole number in the range. */
export function wholeNumber(flag: string, text: string, min: number, max?: number): number {
  const value = text.trim() === '' ? Number.NaN : Number(text)
  if (Number.isSafeInteger(value) && value >= min && value <= (max ?? value)) return value
  const range = max === undefined ? `, at least ${min}` : ` from ${min} to ${max.toLocaleString('en')}`
  throw usageError(`${flag} must be a whole number${range}.`)
}

/** Reads `--per-second`. */
export function perSecondOf(text: string | undefined): number | undefined {
  return text === undefined ? undefined : wholeNumber('--per-second', text, PER_SECOND.min, PER_SECOND.max)
}

/** Strips a trailing carriage return, which a shell leaves in arguments that it reads from a CRLF file. */
export function withoutLineEnd(text: string): string {
  return text.replace(/(?<=[^\r\n])\r\n?$/, '')
}

/** Collects the values of a repeatable flag. Values are not split at commas. */
export function collect(text: string, before: readonly string[] = []): readonly string[] {
  const value = withoutLineEnd(text)
  return [...before.filter((other) => other !== value), value]
}
