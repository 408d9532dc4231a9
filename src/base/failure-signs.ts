import { propertyOf } from './errors.ts'
import { isObject, isPlain } from './members.ts'

/* Recognizes the values by which libraries report a failure instead of throwing, or leave their work undone. */

/** The properties by which versions 3 and 4 of the library Effect mark their values. */
const EFFECT_MARKS = [Symbol.for('effect/Effect'), '~effect/Effect']

/** Whether the value is an Observable or an Effect, which does nothing until it is subscribed to or run. */
export function isLazy(value: unknown): boolean {
  // The Effect library's finished results, such as Exit and Either, do not need to be run. They have the same marker
  // property as an Effect, so exclude them by their `_tag`.
  const isEffect = EFFECT_MARKS.some((mark) => mark in Object(value)) && propertyOf(value, '_tag') === undefined
  // Recognize an Observable by `subscribe` and `pipe` together, because many other objects have a `subscribe` method.
  return isEffect || ['subscribe', 'pipe'].every((name) => typeof propertyOf(value, name) === 'function')
}

/** Response properties that indicate a failure if they are present and not empty. */
const FAILURES = [
  'error',
  'errors',
  'batchItemFailures',
  'Errors',
  'Failed',
  'FailedEntryCount',
  'UnprocessedItems',
  'FunctionError',
]

/**
 * Names the property by which a value looks like a failed result from an HTTP client, a Result library,
 * `Promise.allSettled` or an AWS batch API. Returns undefined if it has none.
 */
export function failureSign(value: unknown): string | undefined {
  const member = (name: string): unknown => propertyOf(value, name)
  const firstSet = (one: string, other: string): string => ((member(one) ?? null) === null ? other : one)

  const flag = firstSet('ok', 'success')
  if (member(flag) === false) return flag
  const status = firstSet('statusCode', 'status')
  if (isFailureStatus(member(status), value)) return status
  if (member('_tag') === 'Left' || member('_tag') === 'Failure') return '_tag'
  return FAILURES.find((name) => hasContent(member(name)))
}

function isFailureStatus(status: unknown, result: unknown): boolean {
  if (typeof status === 'number') return status >= 400 && status < 600
  return status === 'rejected' && 'reason' in Object(result)
}

function hasContent(value: unknown): boolean {
  // A method is no content. winston's `logger.info()` returns the logger, which has a method `error`.
  if (typeof value === 'function') return false
  return isObject(value) && (Array.isArray(value) || isPlain(value)) ? Object.keys(value).length > 0 : Boolean(value)
}
