import { isOutboxError, OutboxError, propertyOf } from '../../base/errors.ts'
import { isObject, isPlain } from '../../base/members.ts'
import { isError } from '../../base/thrown.ts'
import type { HandlerLogger } from './handler-logger.ts'
import { isRetryLater, retryLater } from './retry-later.ts'

const LOOKS_FAILED =
  'the result looks like a failure, but the event counts as handled; throw to retry, and return nothing only if it is not a failure'
const NEVER_RUNS =
  'the result is an Observable or an Effect that nothing runs, but the event counts as handled; return lastValueFrom(observable) or Effect.runPromise(effect)'
const NO_CALLBACK =
  'the handler declares a third parameter, but gets no callback, and the event counts as handled when it returns; return a promise that ends with its work'

/**
 * Returns a check for the direct result of `handle`. It warns once if that function is written for a callback, as in
 * `(event, ctx, done) => …`.
 */
export function createCallbackCheck(handle: {
  readonly length: number
}): (result: unknown, logger?: HandlerLogger) => void {
  let mayWarn = handle.length > 2
  return (result, logger) => {
    if (!mayWarn || typeof propertyOf(result, 'then') === 'function') return
    mayWarn = false
    logger?.warn(NO_CALLBACK)
  }
}

/**
 * Checks a handler's return value. If the handler wrote `return retryLater(…)` or `return permanentError(…)` instead of
 * `throw`, this function throws that error. Any other value counts as a success, with a warning if it looks like a
 * failure, such as `{ ok: false }`.
 *
 * `isAnswer` turns off the warning for properties such as `ok` and `error`. `processOnce` sets it, because there the
 * user's code receives the value and can check it.
 */
export function checkResult<Result>(result: Result, logger: HandlerLogger | undefined, isAnswer = false): Result {
  // Check each element of an array too, because the handler may return the result of `Promise.all`.
  const all: readonly unknown[] = Array.isArray(result) ? result : [result]
  for (const one of all) if (isRetryLater(one) || isOutboxError(one, 'PERMANENT')) throw one

  try {
    if (all.some(isLazy)) logger?.warn(NEVER_RUNS)
    else if (all.some((one) => isUnfinished(one) || (!isAnswer && saysFailure(one)))) logger?.warn(LOOKS_FAILED)
  } catch {
    // Inspecting the result can throw if it is a Proxy. That must not fail a handler that has succeeded.
  }
  return result
}

/**
 * Throws unless the handler's `when` filter has returned `true` or `false`. If undefined counted as false, a forgotten
 * `return` would drop every event.
 */
export function checkWhenResult(answer: unknown): boolean {
  if (typeof answer === 'boolean') return answer

  const invalid = (returned: string): OutboxError =>
    new OutboxError('INVALID_USE', `\`when\` must return true or false, and has returned ${returned}.`)
  if (typeof propertyOf(answer, 'then') === 'function') {
    // Prevent an unhandled rejection from crashing the process.
    Promise.resolve(answer).catch(() => {})
    throw invalid('a promise. It cannot be async: do that check in the handler')
  }
  if (answer === undefined || answer === null) throw invalid(`${answer}. Return a comparison`)
  throw invalid(`a value of type ${typeof answer}. Return a comparison`)
}

/** The properties by which versions 3 and 4 of the library Effect mark their values. */
const EFFECT_MARKS = [Symbol.for('effect/Effect'), '~effect/Effect']

/** Whether the value is an Observable or an Effect, which does nothing until it is subscribed to or run. */
function isLazy(value: unknown): boolean {
  // The Effect library's finished results, such as Exit and Either, do not need to be run. They have the same marker
  // property as an Effect, so exclude them by their `_tag`.
  const isEffect = EFFECT_MARKS.some((mark) => mark in Object(value)) && propertyOf(value, '_tag') === undefined
  // Recognize an Observable by `subscribe` and `pipe` together, because many other objects have a `subscribe` method.
  return isEffect || ['subscribe', 'pipe'].every((name) => typeof propertyOf(value, name) === 'function')
}

/**
 * Whether a returned value suggests a mistake: an error, an unawaited promise in an array, a generator, or the
 * `retryLater` function itself.
 */
function isUnfinished(value: unknown): boolean {
  // The name identifies the function of another copy of this package, unless that copy is minified.
  if (typeof value === 'function') return value === retryLater || value.name === 'retryLater'
  return isError(value) || /Promise|Generator/.test(Object.prototype.toString.call(value))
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
 * Whether the value looks like a failed result from an HTTP client, a Result library, `Promise.allSettled` or an AWS
 * batch API.
 */
function saysFailure(value: unknown): boolean {
  const member = (name: string): unknown => propertyOf(value, name)
  const status = member('statusCode') ?? member('status')
  return (
    (member('ok') ?? member('success')) === false ||
    isFailureStatus(status, value) ||
    member('_tag') === 'Left' ||
    member('_tag') === 'Failure' ||
    FAILURES.some((name) => hasContent(member(name)))
  )
}

function isFailureStatus(status: unknown, result: unknown): boolean {
  if (typeof status === 'number') return status >= 400 && status < 600
  return status === 'rejected' && 'reason' in Object(result)
}

function hasContent(value: unknown): boolean {
  return isObject(value) && (Array.isArray(value) || isPlain(value)) ? Object.keys(value).length > 0 : Boolean(value)
}
