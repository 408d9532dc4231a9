import { types } from 'node:util'
import { OutboxError } from '../base/errors.ts'
import { isObject, isPlain } from '../base/members.ts'

/**
 * The deepest nesting of `data`. EventBridge refuses 1,000 levels and counts its own envelope. Many JSON readers stop
 * near 1,000 too. 500 leaves room for envelopes, and is far more than real events need.
 */
export const MAX_DATA_DEPTH = 500

/**
 * The most characters of `data`: as many as SQS and EventBridge allow bytes. A row can hold far less, and its exact
 * size is checked later. This limit only stops early what would grow without end, such as 40 levels of objects that
 * each contain the next level twice.
 */
const MAX_DATA_LENGTH = 1_048_576

/** The advice for what is too large, up to the word for it. */
export const LARGE_DATA = 'Store large data in S3, and put its address into the'

/** An instance of a class that has become plain data. `lossy`: some of its content is not in the JSON. */
export type Conversion = {
  readonly path: string
  readonly kind: 'date' | 'instance' | 'lossy'
  readonly className: string
}

/**
 * Converts a value to JSON text like `JSON.stringify`: `undefined` members are left out, holes and `undefined` in
 * arrays become null, and `toJSON` is called.
 *
 * Throws `INVALID_EVENT` for values that `JSON.stringify` would lose or change without an error: functions, symbols,
 * NaN, Infinity, Map, Set, bytes, errors, promises and invalid dates. Also for BigInt, cycles and more than 500 levels.
 * The error names the path of the value, never the value. Each instance of a class is added to `converted`.
 */
export function jsonText(value: unknown, path: string, converted: Conversion[] = []): string {
  const text = write(value, { path, key: '', ancestors: [], room: { left: MAX_DATA_LENGTH }, converted })
  if (text === undefined) throw refused(path, 'undefined', 'a JSON value, or null for "no data"')
  return text
}

/** `path.name` for an identifier, otherwise `path["name"]`. */
export function memberPath(path: string, name: string): string {
  return /^[A-Za-z_$][\w$]*$/.test(name) ? `${path}.${name}` : `${path}[${JSON.stringify(name)}]`
}

/** Replaces each property name in a path with `[…]`, for a log. The keys of a map can be data, such as user names. */
export function hideNames(path: string): string {
  return path.replace(/\["(?:[^"\\]|\\.)*"\]|\.[\w$]+/g, '[…]')
}

type Position = {
  readonly path: string
  readonly key: string
  readonly ancestors: object[]
  /** How many more characters are allowed. */
  readonly room: { left: number }
  readonly converted: Conversion[]
}

/** Counts characters before they are written. Throws if there are too many. */
function take({ path, room }: Position, characters: number): void {
  room.left -= characters
  if (room.left >= 0) return
  throw invalid(path, `is too large: data can have at most ${MAX_DATA_LENGTH} characters. ${LARGE_DATA} event.`)
}

/** Returns undefined if JSON leaves the value out. */
function write(given: unknown, position: Position): string | undefined {
  const { path, key } = position
  let value = given
  if (isObject(given)) {
    if (isPlain(given) && (given as { toJSON?: unknown }).toJSON === undefined) return writeObject(given, position)
    if (ArrayBuffer.isView(given) || types.isAnyArrayBuffer(given)) throw refused(path, 'bytes', 'base64 text')
    if (types.isDate(given) && Number.isNaN(given.getTime())) throw refused(path, 'an invalid date', 'a valid date')
    const { toJSON } = given as { toJSON?: unknown }
    if (typeof toJSON === 'function') value = toJSON.call(given, key)
    if (!Array.isArray(given)) {
      const isLossy = typeof toJSON !== 'function' && hidesContent(given)
      const kind = types.isDate(given) ? 'date' : isLossy ? 'lossy' : 'instance'
      position.converted.push({ path, kind, className: Object.getPrototypeOf(given)?.constructor?.name ?? 'Object' })
    }
    if (types.isBoxedPrimitive(value)) value = (value as object).valueOf()
  }
  switch (typeof value) {
    case 'string':
      take(position, value.length)
      return JSON.stringify(value)
    case 'boolean':
      return String(value)
    case 'number':
      if (!Number.isFinite(value)) throw refused(path, String(value), 'a finite number, null or text')
      return String(value)
    case 'undefined':
      return undefined
    case 'object':
      return value === null ? 'null' : writeObject(value, position)
    default:
      throw refused(
        path,
        `a ${typeof value}`,
        typeof value === 'bigint' ? 'text or a number' : 'a JSON value, or leave it out',
      )
  }
}

function writeObject(value: object, { path, ancestors, room, converted }: Position): string {
  if (ancestors.includes(value)) throw refused(path, 'a reference to an outer object (a cycle)', 'data without cycles')
  if (ancestors.length >= MAX_DATA_DEPTH)
    throw invalid(path, `is nested too deeply. Use at most ${MAX_DATA_DEPTH} levels.`)
  const parts: string[] = []
  ancestors.push(value)
  if (Array.isArray(value)) {
    for (let n = 0; n < value.length; n++) {
      const position = { path: `${path}[${n}]`, key: String(n), ancestors, room, converted }
      take(position, 2)
      parts.push(write(value[n], position) ?? 'null')
    }
  } else {
    const members = Object.entries(value)
    if (members.length === 0 || !isPlain(value)) checkReadable(value, path)
    for (const [name, member] of members) {
      const position = { path: memberPath(path, name), key: name, ancestors, room, converted }
      take(position, name.length + 3)
      const text = write(member, position)
      if (text !== undefined) parts.push(`${JSON.stringify(name)}:${text}`)
    }
  }
  ancestors.pop()
  return Array.isArray(value) ? `[${parts.join(',')}]` : `{${parts.join(',')}}`
}

/** Objects whose content is not in their members: how to recognize them, their name, and what to use instead. */
const UNREADABLE: readonly (readonly [is: (value: object) => boolean, got: string, allowed: string])[] = [
  [types.isSet, 'a Set', 'an array: [...set]'],
  [types.isMap, 'a Map', 'an object: Object.fromEntries(map)'],
  [types.isPromise, 'a Promise', 'its result: await it'],
  [types.isNativeError, 'an Error', 'its name and message'],
  [types.isRegExp, 'a RegExp', 'text'],
]

/** Throws for an object whose content `JSON.stringify` would lose. */
function checkReadable(value: object, path: string): void {
  for (const [is, got, allowed] of UNREADABLE) if (is(value)) throw refused(path, got, allowed)
  // Other built-in classes, such as Headers, Blob and iterators, have a tag and no members.
  const tag = Object.prototype.toString.call(value).slice('[object '.length, -1)
  if (tag !== 'Object' && Object.keys(value).length === 0)
    throw refused(path, `an instance of ${tag}`, 'a plain object or an array with its content')
}

/** How code reads a private field: `this.#grams`, a WeakMap, or the function that a compiler puts in its place. */
const READS_PRIVATE = /\.#|\.get\(this\)|\(this, ?[\w$]+(, ?"f")?\)/

/**
 * Whether a getter shows private state, or the instance has such state and no members. A getter that only combines
 * members loses nothing. No getter is called, because it may have effects.
 */
function hidesContent(instance: object): boolean {
  const isEmpty = Object.keys(instance).length === 0
  for (let owner = instance; Object.getPrototypeOf(owner) !== null; owner = Object.getPrototypeOf(owner))
    for (const [name, { get, value, enumerable }] of Object.entries(Object.getOwnPropertyDescriptors(owner))) {
      if ((owner === instance && enumerable) || name === 'constructor') continue
      if (
        isEmpty
          ? get || READS_PRIVATE.test(typeof value === 'function' ? String(value) : '')
          : READS_PRIVATE.test(String(get))
      )
        return true
    }
  return false
}

function refused(path: string, got: string, allowed: string): OutboxError {
  return invalid(path, `is ${got}, which JSON does not support. Use ${allowed}.`)
}

function invalid(path: string, rule: string): OutboxError {
  const where = path.length > 300 ? `${path.slice(0, 300)}…` : path
  return new OutboxError('INVALID_EVENT', `${where} ${rule}`, { details: { path: where } })
}

/**
 * The canonical form (RFC 8785) of a value that `JSON.parse` returned: members are sorted by UTF-16 code units, numbers
 * are written as in JavaScript (-0 is 0), and there is no white space. Equal JSON values have the same form, and
 * different ones never do.
 */
export function canonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonicalJson).join(',')}]`
  if (!isObject(value)) return JSON.stringify(value)
  let text = ''
  for (const name of Object.keys(value).sort())
    text += `${text && ','}${JSON.stringify(name)}:${canonicalJson(Reflect.get(value, name))}`
  return `{${text}}`
}

/** Returns whether two JSON values are equal. The order of members does not matter, the order in arrays does. */
export function sameJson(a: unknown, b: unknown): boolean {
  return canonicalJson(a) === canonicalJson(b)
}
