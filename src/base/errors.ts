import { redactUrls } from './credentials.ts'
import { isObject, isText } from './members.ts'
import { CAUSED_BY, ELLIPSIS } from './stored-texts.ts'

/**
 * All errors of this package have one class. Recognize them by `code`, not by `instanceof`, because a process may load
 * two copies of the package. An error message says what happened, what is allowed and what to do next. It never
 * contains an event's data, source, key or group. Expected outcomes (a duplicate, a lost lease, a rejected event) are
 * return values, not errors.
 */

/** Every error code, and whether the same call may succeed later without any change. */
export const RETRYABLE = {
  /**
   * An event has an invalid field, or its data is not JSON or does not match its schema. Nothing was written. Fix the
   * event.
   */
  INVALID_EVENT: false,
  /** An option or setting is unknown, missing or out of range. Nothing was done. Fix the configuration. */
  INVALID_SETTING: false,
  /**
   * DynamoDB rejects one of the writes as invalid, or the transaction exceeds a limit: 100 actions, 4 MB, 400 KB for one
   * item, one action for each item. Nothing was written. Fix the write, or make the transaction smaller. If you split a
   * `transact`, its parts are not atomic together. Each needs an event with its own `key`, and the same items in a retry.
   */
  INVALID_TRANSACTION: false,
  /**
   * The events conflict with stored events, so nothing was written. If an event's `key` is stored with different
   * content, use another key only for a new request. A retry whose data has changed, for example after a deployment,
   * was already committed, and another key would apply it twice. If an event's `sequence` number is taken, read your
   * data first, because this may be a retry. If only some events of the call are duplicates, use one `transact` for each
   * independent item, and keep the keys. `onExisting: 'commit'` would apply all your writes again. In a handler, a new
   * event cannot have the key of the handled event: give it a `timer` instead. If the key belongs to a canceled event, use
   * another key.
   */
  EVENT_CONFLICT: false,
  /**
   * The condition of one of your writes failed. Nothing was written. `details.index` identifies the write. Read the
   * item again, and decide whether to retry.
   */
  CONDITION_FAILED: false,
  /**
   * DynamoDB reported conflicts or throttling until the retries were used up. Nothing was written. Call `transact` or
   * `collect` again. Rethrow this error of `ctx.commit`, because only the event's retry can commit.
   */
  TRANSACTION_BUSY: true,
  /**
   * DynamoDB did not respond, so it is unknown whether the transaction was committed. If an event of the call has a
   * `key`, and you do not pass `onExisting: 'commit'`, you can safely retry: nothing is written twice. Otherwise read
   * your data first, to see whether it was written. Rethrow this error of `ctx.commit`.
   */
  OUTCOME_UNKNOWN: true,
  /**
   * A function was called at the wrong time or with the wrong input. For example, the transaction builder `tx` was used
   * after `outbox.collect` had finished, or a handler has called `transact` without a `key`. Fix the code.
   */
  INVALID_USE: false,
  /** Your handler threw `permanentError`. The event becomes a dead letter without another attempt. */
  PERMANENT: false,
  /** `ctx.commit` came too late: another process has taken over the event. Nothing was written. You need not do anything. */
  CLAIM_LOST: false,
  /**
   * AWS rejected a call or did not respond, because of an outage, throttling, a missing permission or table, or a
   * disabled KMS key. The message says what to check.
   */
  UNAVAILABLE: true,
  /** Only in tests: a wait timed out. The message says what did not happen in time. */
  TIMED_OUT: false,
  /** Only in tests: no local DynamoDB is installed. The message says how to install one. */
  ENGINE_MISSING: false,
} as const satisfies Record<string, boolean>

/** What went wrong: see docs/reference/errors.md. The codes never change, so you can branch and alarm on them. */
export type ErrorCode = keyof typeof RETRYABLE

/** Details of an error. Except for `item`, they never contain an event's data, source, key or group. */
export type ErrorDetails = {
  /** Where the bad value is, for example `events[1].data.total` or `maxAttempts`. */
  readonly path?: string
  /**
   * The position of the rejected action in the transaction. Your `writes` come first, followed by the actions that
   * store the events.
   */
  readonly index?: number
  /**
   * The item that was stored when your write's condition failed, if the write requested it with `ALL_OLD`. It has plain
   * values if you use a document client, and AttributeValues otherwise.
   */
  readonly item?: unknown
  /** The name of the underlying AWS error. */
  readonly reason?: string
  /** The name of the affected table. Lists several tables if it is unknown which of them caused the error. */
  readonly table?: string
}

/** The class of all errors of this package. Use `isOutboxError` to recognize them. */
export class OutboxError extends Error {
  readonly code: ErrorCode
  /** Whether the same call may succeed later without any change. */
  readonly retryable: boolean
  readonly details: ErrorDetails
  /**
   * The validation issues that the schema library reported. Their messages may contain event data, so they are never
   * logged, and are omitted from this error's JSON.
   */
  declare readonly issues?: readonly unknown[]

  constructor(
    code: ErrorCode,
    message: string,
    options: { readonly details?: ErrorDetails; readonly cause?: unknown; readonly issues?: readonly unknown[] } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = 'OutboxError'
    this.code = code
    this.retryable = RETRYABLE[code]
    this.details = options.details ?? {}
    if (options.issues !== undefined)
      Object.defineProperty(this, 'issues', { value: options.issues, enumerable: false })
  }
}

/**
 * Returns whether an error comes from this package, and has this `code` if you give one. Unlike `instanceof`, it
 * also works if your bundle has two copies of the package.
 *
 * @example
 * import { createOutbox, isOutboxError } from 'dynamodb-outbox'
 *
 * const outbox = createOutbox() // once for each process
 * const Put = { TableName: 'users', Item: { id: 'u-1' }, ConditionExpression: 'attribute_not_exists(id)' }
 * try {
 *   await outbox.transact({ writes: [{ Put }], events: [{ source: 'users', type: 'user.created', data: {} }] })
 * } catch (error) {
 *   if (!isOutboxError(error, 'CONDITION_FAILED')) throw error
 *   console.log('The user already exists, so no event was written')
 * }
 */
export function isOutboxError(error: unknown, code?: ErrorCode): error is OutboxError {
  return propertyOf(error, 'name') === 'OutboxError' && (code === undefined || propertyOf(error, 'code') === code)
}

/** Safely reads a property of a thrown value. Returns undefined if the property is missing, or if reading it throws. */
export function propertyOf(thrown: unknown, member: string | symbol): unknown {
  if (!isObject(thrown)) return undefined
  try {
    return (thrown as Readonly<Record<string | symbol, unknown>>)[member]
  } catch {
    return undefined
  }
}

/**
 * Creates an error for your handler to throw when a retry cannot help. The event immediately becomes a dead letter. The
 * message is stored with it, so do not include personal data.
 *
 * The message is truncated to 512 bytes.
 *
 * @example
 * import { on, permanentError } from 'dynamodb-outbox/consumer'
 *
 * export const ship = on('order.placed', 'ship', ({ key }) => {
 *   if (key === undefined) throw permanentError('The event has no order id') // a retry cannot fix this
 * })
 */
export function permanentError(message: string, cause?: unknown): OutboxError {
  return new OutboxError('PERMANENT', message, { cause })
}

/**
 * The accepted format of an error name. Error names are logged and stored, and a string in any other format could
 * contain customer data.
 */
const NAME = /^[\w.:#$/-]{1,128}$/

/** The name of an error, such as `TransactionCanceledException`. `Error` if it has no valid name. Never throws. */
export function errorName(error: unknown): string {
  const name = propertyOf(error, 'name')
  return typeof name === 'string' && NAME.test(name) ? name : 'Error'
}

/**
 * Whether IAM has denied a request. `code` is an error's name, or the code of one statement in a batch. The codes of a
 * denied KMS key, such as `KmsAccessDenied`, do not count.
 */
export function isAccessDenied(code: string): boolean {
  return code.startsWith('AccessDenied')
}

/** The maximum size of a stored failure reason, in UTF-8 bytes. */
const MAX_REASON_BYTES = 512

/** Sanitizes a failure reason for storage. It hides credentials first, because a truncated URL may not be recognized. */
export function failureReason(text: string, maxBytes = MAX_REASON_BYTES): string {
  return storableText(redactUrls(text), maxBytes)
}

/**
 * Replaces control characters with spaces, and truncates the text to 512 UTF-8 bytes by default. The result is never
 * empty.
 */
export function storableText(text: string, maxBytes = MAX_REASON_BYTES): string {
  const clean = text
    .toWellFormed()
    .replace(/[^ -~\xa0-\uffff]/g, ' ')
    .trim()

  let bytes = 0
  let end = 0
  for (const character of clean) {
    bytes += Buffer.byteLength(character)
    if (bytes > maxBytes) break
    end += character.length
  }
  return clean.slice(0, end) || 'no reason given'
}

/**
 * Builds the failure reason to store for a thrown value: its name and message, followed by those of its root cause.
 * Accepts any value, because a handler can throw anything. Never set `withIssues` for a log.
 */
export function thrownReason(error: unknown, { withIssues = false }: { readonly withIssues?: boolean } = {}): string {
  const detailsOf = (one: unknown): string | undefined =>
    invalidActionText(one) ?? (withIssues ? issuesText(one) : undefined)
  const rootCause = causesOf(error).slice(-1)
  if (isOutboxError(error, 'PERMANENT'))
    return reasonWithCause([thrownMessage(error), ...rootCause.flatMap((one) => detailsOf(one) ?? [])])
  return reasonWithCause([error, ...rootCause].map((one) => detailsOf(one) ?? errorText(one)))
}

/** Ends the message of an error that has `issues`. */
export const SEE_ISSUES = 'For the reasons, see error.issues.'
const MAX_ISSUES = 3
const MAX_ISSUE_BYTES = 100

/** An operator has no error object, so a stored reason quotes a schema's first issues. They may contain event data. */
function issuesText(error: unknown): string | undefined {
  const issues = isOutboxError(error, 'INVALID_EVENT') ? propertyOf(error, 'issues') : undefined
  if (!Array.isArray(issues) || issues.length === 0) return undefined

  const first = issues.slice(0, MAX_ISSUES).map((issue) => failureReason(thrownMessage(issue), MAX_ISSUE_BYTES))
  const more = issues.length > MAX_ISSUES ? ` (and ${issues.length - MAX_ISSUES} more)` : ''
  return `${errorText(error).replace(SEE_ISSUES, '').trim()} Issues: ${first.join(' | ')}${more}`
}

function errorText(error: unknown): string {
  const message = thrownMessage(error)
  return propertyOf(error, 'message') === undefined ? message : `${errorName(error)}: ${message}`
}

/** Matches DynamoDB's words in a reason from {@link invalidActionText}. Such reasons are stored, so never reword it. */
export const INVALID_ACTION = /TransactItems\[\d+\]: .*/

/** Matches DynamoDB's message for a canceled transaction, also if its list of codes is cut off. */
const ONLY_CODES = /:? ?Transaction cancelled(, please refer cancellation reasons for specific reasons \[[\w, ]*\]?)?/

/**
 * Says why DynamoDB canceled a transaction as invalid, because the exception's own message lists only codes. The text can
 * contain a user's value. So it is not part of {@link thrownMessage}, which `ctx.logger` prints.
 */
function invalidActionText(error: unknown): string | undefined {
  const reasons = propertyOf(error, 'CancellationReasons')
  if (!Array.isArray(reasons)) return undefined

  const index = reasons.findIndex((reason) => propertyOf(reason, 'Code') === 'ValidationError')
  const said = propertyOf(reasons[index], 'Message')
  if (!isText(said)) return undefined

  // A handler may have changed the message. Its words come last, so that they cannot push out DynamoDB's.
  const added = thrownMessage(error).replace(ONLY_CODES, '').trim()
  return failureReason(`${errorName(error)}: TransactItems[${index}]: ${said}${added && ` (${added})`}`)
}

/**
 * The target size when a failure reason has to be shortened. It is below `MAX_REASON_BYTES` to leave room for text that
 * is added later, such as the handler's name.
 */
const SHORTENED_REASON_BYTES = 380
/** When an error message is truncated to make room for its cause, at least this many bytes of the message are kept. */
const MIN_ERROR_BYTES = 200

/** Joins an error and its root cause. A long error, such as a whole SQL query, is shortened so that the cause is kept. */
export function reasonWithCause([error = '', cause]: readonly string[]): string {
  if (cause === undefined) return failureReason(error)
  const whole = error + CAUSED_BY + cause
  const room = Math.max(MIN_ERROR_BYTES, SHORTENED_REASON_BYTES - Buffer.byteLength(cause))
  if (Buffer.byteLength(whole) <= MAX_REASON_BYTES || Buffer.byteLength(error) <= room) return failureReason(whole)
  return failureReason(failureReason(error, room) + ELLIPSIS + CAUSED_BY + cause)
}

/**
 * Returns the message of a thrown value, or a preview of the value if it has no message, sanitized for storage. Never
 * throws.
 */
export function thrownMessage(error: unknown): string {
  try {
    return failureReason(previewValue(propertyOf(error, 'message') ?? error, 2))
  } catch {
    return 'the thrown value cannot be shown as text'
  }
}

/**
 * Matches the names of properties whose values are redacted. HTTP clients throw objects that contain the request,
 * including its credentials.
 */
const SECRET = /auth|cookie|credential|key|passw|secret|token/i
const MAX_MEMBERS = 12

/** Converts a value to a short string. For an object without a useful `toString`, it lists the first few properties. */
function previewValue(value: unknown, depth: number): string {
  if (!isObject(value)) return String(value)
  if (value.toString !== undefined && !/\[object \w+\]/.test(String(value))) return String(value)
  if (depth === 0) return '…'

  // Add `status` explicitly. On a fetch `Response` it is not an own property, so `Object.keys` omits it.
  const names = new Set([...('status' in value ? ['status'] : []), ...Object.keys(value).slice(0, MAX_MEMBERS)])
  const members = [...names].map(
    (name) => `${name}: ${SECRET.test(name) ? '…' : previewValue(propertyOf(value, name), depth - 1)}`,
  )
  return `{ ${members.join(', ')} }`
}

const MAX_CAUSES = 20

/** The causes of a thrown value, the root cause last. The cause of an `AggregateError` is its first error. */
export function causesOf(error: unknown): readonly unknown[] {
  const chain = [error]
  while (chain.length <= MAX_CAUSES) {
    const last = chain.at(-1)
    const cause = propertyOf(last, 'cause') ?? propertyOf(propertyOf(last, 'errors'), '0')
    if (cause === undefined || chain.includes(cause)) break
    chain.push(cause)
  }
  return chain.slice(1)
}
