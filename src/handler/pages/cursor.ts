import { OutboxError } from '../../base/errors.ts'
import { isObject } from '../../base/members.ts'
import type { Claim } from '../../ledger/claim/decide-claim.ts'
import { cursorOf, repeatsFirstCursor } from '../../ledger/format/state.ts'
import type { Attempt, AttemptDependencies } from '../task/task.ts'
import { warnOnce } from '../task/warn-once.ts'

const MAX_CURSOR_BYTES = 8192
/**
 * Tags that encode binary values and high-precision numbers in a cursor's JSON. DynamoDB keys can contain both, but
 * plain JSON would not preserve them.
 */
const BYTES = '\u0000bytes'
const BIGINT = '\u0000bigint'
const DECIMAL = '\u0000decimal'

const EQUALS =
  'equals ctx.cursor, so this page would repeat without end. If this is the last page, leave it out: `next: token === ctx.cursor ? undefined : token`. Otherwise begin each page at ctx.cursor, or make the two differ: `next: { token, page: page + 1 }`'
const CURSOR_LOOP_WARNING =
  '`next` equals the `next` of the first page, so the pages may go round, and be written again. To end them, pass `next: undefined`: `{}` and `{ key: undefined }` are cursors'
const CONVERTED =
  '`next` has a value with toJSON, so ctx.cursor gets its text, and not an instance of its class. Convert it yourself, such as with `date.toISOString()`, and compare like with like'

/**
 * Serializes the `next` cursor with {@link cursorText}, and warns about likely mistakes, such as a cursor that loops
 * back to the start.
 */
export function checkNext(dependencies: AttemptDependencies, attempt: Attempt, next: unknown): string | undefined {
  const { claim, logger } = attempt
  const text = cursorText(next, claim, (kind, place) =>
    warnOnce(dependencies, attempt, CONVERTED, { class: kind, place }),
  )

  // A cursor that equals the first page's cursor suggests an endless loop. Only warn, because a handler that polls may
  // repeat it on purpose.
  if (text !== undefined && repeatsFirstCursor(claim.row, text)) logger.warn(CURSOR_LOOP_WARNING, {})
  return text
}

/**
 * Called for each value in a cursor that JSON converts with `toJSON`, such as a `Date`, so that the caller can warn
 * about it. Receives the value's class name, and its path without property names, such as `next[…][…]`.
 */
type OnConverted = (kind: string, place: string) => void

/**
 * Serializes a commit's `next` cursor to canonical JSON, so that equal cursors give equal strings. Returns undefined
 * for the last page. Throws `INVALID_USE` for an invalid cursor.
 */
export function cursorText(next: unknown, claim: Claim, onConverted?: OnConverted): string | undefined {
  if (next === undefined || next === null || next === false || next === '') return undefined

  const text = toJson(next, onConverted)
  const bytes = Buffer.byteLength(text)
  if (bytes > MAX_CURSOR_BYTES)
    throw refused(`has ${bytes} bytes as JSON, and can have ${MAX_CURSOR_BYTES}. Pass only where the next page begins`)
  if (text === cursorOf(claim.row)) throw refused(EQUALS)
  return text
}

function toJson(next: unknown, onConverted: OnConverted | undefined): string {
  const places = new Map<unknown, string>()
  try {
    return JSON.stringify(next, function (this: Record<string, unknown>, name, value: unknown) {
      const own = this[name]
      if (own instanceof Uint8Array) return { [BYTES]: Buffer.from(own).toString('base64') }
      if (typeof own === 'bigint') return { [BIGINT]: String(own) }
      // Detect the SDK's `NumberValue` by duck typing, so that any SDK version works.
      if (isObject(own) && typeof Reflect.get(own, 'toAttributeValue') === 'function') return exactNumber(String(own))

      // Keep property names out of the logged path, because they may be customer data, such as user names.
      const place = places.has(this) ? `${places.get(this)}[…]` : 'next'
      if (isObject(own) && own !== value) onConverted?.(own.constructor?.name ?? 'Object', place)
      const stored = plainValue(value)
      places.set(stored, place)
      return stored
    })
  } catch {
    throw refused(
      'must be JSON or a key of DynamoDB: text, finite numbers, bigints, bytes, and plain objects and arrays of them',
    )
  }
}

/** Sorts an object's properties by name. Throws for a value that would not survive a JSON round trip. */
function plainValue(value: unknown): unknown {
  if (
    typeof value === 'function' ||
    typeof value === 'symbol' ||
    (typeof value === 'number' && !Number.isFinite(value))
  )
    throw new TypeError()

  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
  // Reject objects that are not plain, such as a Map, a promise or a class instance.
  if (Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) !== null) throw new TypeError()
  return Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
}

/**
 * Encodes a `NumberValue` of the AWS SDK for a cursor's JSON without rounding: as a plain number if that is exact,
 * otherwise as a tagged string.
 *
 * In `ctx.cursor`, the value comes back as a number, a bigint or a boxed `Number`, not as a `NumberValue`. The user's
 * document client recognizes only its own copy of that class, which this package cannot import.
 */
function exactNumber(digits: string): unknown {
  const number = Number(digits)
  if (!Number.isFinite(number)) throw new TypeError()
  if (String(number) === digits && Math.abs(number) <= Number.MAX_SAFE_INTEGER) return number
  return /^-?\d+$/.test(digits) ? { [BIGINT]: digits } : { [DECIMAL]: digits }
}

/**
 * Restores a high-precision decimal from a cursor, as a boxed `Number` whose `toString` returns the exact digits. The
 * DynamoDB document client calls `toString`, so no precision is lost. The numeric value is clamped to ±2⁵³, because the
 * client rejects anything larger.
 */
function decimalOf(digits: string): object {
  const value = Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number(digits), Number.MAX_SAFE_INTEGER))
  const text = (): string => digits
  return Object.assign(Object(value), { toString: text, toJSON: text, toAttributeValue: () => ({ N: digits }) })
}

function refused(rule: string): OutboxError {
  return new OutboxError('INVALID_USE', `Nothing was written: \`next\` ${rule}.`, { details: { path: 'next' } })
}

/** Parses a cursor that {@link cursorText} serialized, and restores its binary values and large numbers. */
export function parseCursor(text: string): unknown {
  return JSON.parse(text, (_, value) => {
    if (typeof value?.[BYTES] === 'string') return new Uint8Array(Buffer.from(value[BYTES], 'base64'))
    if (typeof value?.[DECIMAL] === 'string') return decimalOf(value[DECIMAL])
    return typeof value?.[BIGINT] === 'string' ? BigInt(value[BIGINT]) : value
  })
}
