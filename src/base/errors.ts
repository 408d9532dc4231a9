import { isObject } from './members.ts'
import { CAUSED_BY, SHORTENED } from './stored-texts.ts'

/**
 * All errors of this package have one class. Recognize them by `code`, not by `instanceof`: there may be two copies of
 * the package in one process. A message says what happened, what is allowed and what to do next. It never contains
 * data, a source, a key or a group. Expected results (duplicate, lost lease, refused event) are return values, not
 * errors.
 */

/** Every error code, and whether the same call may succeed later without any change. */
export const RETRYABLE = {
  /** An event has a wrong field, or data that is not JSON or does not fit its schema. Nothing was written. Fix the event. */
  INVALID_EVENT: false,
  /** An option or setting is unknown, missing or out of range. Nothing was done. Fix the configuration. */
  INVALID_SETTING: false,
  /**
   * The transaction exceeds a limit of DynamoDB: 100 actions, 4 MB, 400 KB for one item, one action for each item. Nothing was
   * written. Make it smaller.
   */
  INVALID_TRANSACTION: false,
  /**
   * The key of an event is stored with other content, its `sequence` is taken, or the call has both new events and duplicates.
   * Nothing was written. Use another key or number, or set `onExisting` to `'commit'`.
   */
  EVENT_CONFLICT: false,
  /**
   * A condition of your own write failed. Nothing was written. `details.index` says which write. Read the item again, and
   * decide again.
   */
  CONDITION_FAILED: false,
  /** DynamoDB reported conflicts or throttling until the retries were used up. Nothing was written. Call again. */
  TRANSACTION_BUSY: true,
  /**
   * DynamoDB did not answer, so it is not known whether the transaction was written. If an event of the call has a `key`, call
   * again: nothing is written twice. Otherwise read your data first.
   */
  OUTCOME_UNKNOWN: true,
  /** A function was called at the wrong time or with the wrong input, such as `tx` after `collect` has ended. Fix the code. */
  INVALID_USE: false,
  /** Your handler threw `permanentError`. The event becomes a dead letter without another attempt. */
  PERMANENT: false,
  /** `ctx.commit` came too late: another process has taken over the event. Nothing was written. You need not do anything. */
  CLAIM_LOST: false,
  /** AWS refused a call or did not answer: an outage, throttling, a missing permission or table. The message says what to check. */
  UNAVAILABLE: true,
  /** Only in tests: something did not happen in time. The message says what is missing. */
  TIMED_OUT: false,
  /** Only in tests: no local DynamoDB is installed. The message says how to install one. */
  ENGINE_MISSING: false,
} as const satisfies Record<string, boolean>

/** What went wrong: see docs/reference/errors.md. The codes never change, so you can branch and alarm on them. */
export type ErrorCode = keyof typeof RETRYABLE

/** Details of an error. Except for `item`, they never contain data, a source, a key or a group. */
export type ErrorDetails = {
  /** Where the bad value is, for example `events[1].data.total` or `maxAttempts`. */
  readonly path?: string
  /** Index of the write that DynamoDB refused, in `writes`. Higher indexes are events of the call. */
  readonly index?: number
  /**
   * What was stored when the condition of your write failed, if the write asked for it (`ALL_OLD`). In the form of your
   * client.
   */
  readonly item?: unknown
  /** Name of the AWS error behind this one. */
  readonly reason?: string
  /** The table that the error is about, or several if it may be any of them. */
  readonly table?: string
}

/** The class of all errors of this package. Use `isOutboxError` to recognize them. */
export class OutboxError extends Error {
  readonly code: ErrorCode
  /** Whether the same call may succeed later without any change. */
  readonly retryable: boolean
  readonly details: ErrorDetails
  /**
   * What the schema library says about data that does not fit. Its messages may contain the data, so they are in no log
   * and not in the JSON of this error.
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

/** Returns whether an error comes from this package, and has this `code` if you give one. */
export function isOutboxError(error: unknown, code?: ErrorCode): error is OutboxError {
  return propertyOf(error, 'name') === 'OutboxError' && (code === undefined || propertyOf(error, 'code') === code)
}

/** Reads a member of a thrown value. Undefined if it does not have this member, or if reading it throws. */
export function propertyOf(thrown: unknown, member: string): unknown {
  if (!isObject(thrown)) return undefined
  try {
    return (thrown as Readonly<Record<string, unknown>>)[member]
  } catch {
    return undefined
  }
}

/**
 * Creates an error for your handler to throw when a retry cannot help. The event becomes a dead letter at
 * once, with this message. So put no personal data in it.
 *
 * The message is cut to 512 bytes.
 */
export function permanentError(message: string, cause?: unknown): OutboxError {
  return new OutboxError('PERMANENT', message, { cause })
}

/** Names are logged and stored. Text in another form could contain data. */
const NAME = /^[\w.:#$/-]{1,128}$/

/** The name of an error, such as `TransactionCanceledException`. `Error` if it has no valid name. Never throws. */
export function errorName(error: unknown): string {
  const name = propertyOf(error, 'name')
  return typeof name === 'string' && NAME.test(name) ? name : 'Error'
}

/** The longest reason that is stored, in UTF-8 bytes. */
const MAX_REASON_BYTES = 512

/**
 * Prepares a reason to be stored: control characters become spaces, and the text is cut to 512 UTF-8 bytes. Never
 * empty.
 */
export function failureReason(text: string, maxBytes = MAX_REASON_BYTES): string {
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

/** Name and message of a thrown value and of its root cause, prepared to be stored. A handler can throw any value. */
export function thrownReason(error: unknown): string {
  if (isOutboxError(error, 'PERMANENT')) return thrownMessage(error)
  const texts = [error, ...causesOf(error).slice(-1)].map((one) =>
    propertyOf(one, 'message') === undefined ? thrownMessage(one) : `${errorName(one)}: ${thrownMessage(one)}`,
  )
  return reasonWithCause(texts)
}

/** A shortened reason leaves room for what is added later, such as the name of a worker's handler. */
const SHORTENED_REASON_BYTES = 380
/** A shortened error keeps at least this many bytes, however long its cause is. */
const MIN_ERROR_BYTES = 200

/** Joins an error and its root cause. A long error, such as a whole SQL query, is shortened so that the cause is kept. */
export function reasonWithCause([error = '', cause]: readonly string[]): string {
  if (cause === undefined) return failureReason(error)
  const whole = error + CAUSED_BY + cause
  const room = Math.max(MIN_ERROR_BYTES, SHORTENED_REASON_BYTES - Buffer.byteLength(cause))
  if (Buffer.byteLength(whole) <= MAX_REASON_BYTES || Buffer.byteLength(error) <= room) return failureReason(whole)
  return failureReason(failureReason(error, room) + SHORTENED + CAUSED_BY + cause)
}

/** The message of a thrown value, or else the value itself, prepared to be stored. Never throws. */
export function thrownMessage(error: unknown): string {
  try {
    return failureReason(previewValue(propertyOf(error, 'message') ?? error, 2))
  } catch {
    return 'the thrown value cannot be shown as text'
  }
}

/** HTTP clients throw objects that contain the request, with its credentials. */
const SECRET = /auth|cookie|credential|key|passw|secret|token/i
const MAX_MEMBERS = 12

/** Shows the first members of an object that has no text of its own. */
function previewValue(value: unknown, depth: number): string {
  if (!isObject(value)) return String(value)
  if (value.toString !== undefined && !/\[object \w+\]/.test(String(value))) return String(value)
  if (depth === 0) return '…'
  // The status of a `Response` is not an own member.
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
