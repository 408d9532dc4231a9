import { isOutboxError, OutboxError, propertyOf } from '../base/errors.ts'
import { isObject, isPlain } from '../base/members.ts'
import { isError } from '../base/thrown.ts'
import type { HandlerLogger } from './handler-logger.ts'
import { isRetryLater } from './retry-later.ts'

const LOOKS_FAILED =
  'the result looks like a failure, but the event counts as handled; throw to retry, or return nothing'
const NEVER_RUNS =
  'the result is an Observable or an Effect that nothing runs, but the event counts as handled; return lastValueFrom(observable) or Effect.runPromise(effect)'

/**
 * Throws a `retryLater` or `permanentError` that was returned. Otherwise its event would count as handled. Any other
 * result is a success, with a warning if it looks like a failure. `isAnswer`: the caller gets the result, so it may have
 * any members.
 */
export function checkResult<Result>(result: Result, logger: HandlerLogger | undefined, isAnswer = false): Result {
  // The results of `Promise.all` count too.
  const all: readonly unknown[] = Array.isArray(result) ? result : [result]
  for (const one of all) if (isRetryLater(one) || isOutboxError(one, 'PERMANENT')) throw one
  try {
    if (all.some(isLazy)) logger?.warn(NEVER_RUNS)
    else if (all.some((one) => isUnfinished(one) || (!isAnswer && saysFailure(one)))) logger?.warn(LOOKS_FAILED)
  } catch {
    // A Proxy can throw. The handler has still succeeded.
  }
  return result
}

/** Throws unless `when` has returned `true` or `false`. Otherwise a forgotten `return` would drop every event. */
export function checkWhenResult(answer: unknown): boolean {
  if (typeof answer === 'boolean') return answer
  const isPromise = typeof propertyOf(answer, 'then') === 'function'
  // Its rejection must not end the process.
  if (isPromise) Promise.resolve(answer).catch(() => {})
  const advice = isPromise
    ? 'a promise. It cannot be async: do that check in the handler'
    : `${answer === undefined || answer === null ? answer : `a value of type ${typeof answer}`}. Return a comparison`
  throw new OutboxError('INVALID_USE', `\`when\` must return true or false, and has returned ${advice}.`)
}

/** The properties by which versions 3 and 4 of the library Effect mark their values. */
const EFFECT_MARKS = [Symbol.for('effect/Effect'), '~effect/Effect']

/** Work that starts only when something subscribes to it or runs it. */
function isLazy(value: unknown): boolean {
  // Effect's finished results, such as Exit and Either, have the same mark, and a `_tag`.
  const isEffect = EFFECT_MARKS.some((mark) => mark in Object(value)) && propertyOf(value, '_tag') === undefined
  // An entity or a client can have a method `subscribe` too.
  return isEffect || ['subscribe', 'pipe'].every((name) => typeof propertyOf(value, name) === 'function')
}

/** An error, or work that nothing waits for: a promise in an array, a generator, or `retryLater` without its call. */
function isUnfinished(value: unknown): boolean {
  // Its name is in its code, even if that is minified. An import would add it to every bundle.
  if (typeof value === 'function') return /["'`]retryLater["'`]/.test(String(value))
  return isError(value) || /Promise|Generator/.test(Object.prototype.toString.call(value))
}

/** These are missing or empty after a success. */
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

/** The answers of HTTP clients, of result libraries, of `Promise.allSettled`, and of batch requests to AWS. */
function saysFailure(value: unknown): boolean {
  const member = (name: string): unknown => propertyOf(value, name)
  const status = member('statusCode') ?? member('status')
  return (
    (member('ok') ?? member('success')) === false ||
    (typeof status === 'number' ? status >= 400 && status < 600 : status === 'rejected' && 'reason' in Object(value)) ||
    member('_tag') === 'Left' ||
    member('_tag') === 'Failure' ||
    FAILURES.some((name) => hasContent(member(name)))
  )
}

function hasContent(value: unknown): boolean {
  return isObject(value) && (Array.isArray(value) || isPlain(value)) ? Object.keys(value).length > 0 : Boolean(value)
}
