import { isObject } from './members.ts'
import { describeThrown, isError } from './thrown.ts'

/** Enough for the response of an HTTP client, with its data. */
const MAX_DEPTH = 8
/** For each field, so that a large one does not push out the others. */
const MAX_VALUES = 1000
/** The response of an HTTP client also holds its request. */
const CREDENTIAL = /^auth$|authorization|cookie|api[-_]?key|password|secret|token$/i

/** A replacer for `JSON.stringify`, which shows an error as `{}`, and refuses a bigint. */
export function readable(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name]
  if (isError(original)) return describeThrown(original)
  return typeof value === 'bigint' ? String(value) : value
}

/**
 * Copies the fields of a log line that `JSON.stringify` refuses, and keeps all that can be written. A cycle, a getter
 * that throws, a credential and what is too much become a note in brackets.
 */
export function writableFields(fields: object): Record<string, unknown> {
  const ancestors: object[] = []
  let room = 0
  const copyMember = (owner: object, name: string): unknown => {
    try {
      return copy(Reflect.get(owner, name))
    } catch {
      return '[unreadable]'
    }
  }
  const copy = (given: unknown): unknown => {
    if (isError(given)) return describeThrown(given)
    const { toJSON } = Object(given)
    const value: unknown = typeof toJSON === 'function' ? toJSON.call(given) : given
    if (!isObject(value)) return typeof value === 'bigint' ? String(value) : value
    if (ancestors.includes(value)) return '[circular]'
    if (ancestors.length >= MAX_DEPTH || room <= 0) return '[cut]'
    // Requests and sockets lead to the whole process, and have their raw headers in `_header`.
    const isStream = 'pipe' in value && 'emit' in value
    const names = Object.keys(value).filter(
      (name) => !isStream || (name[0] !== '_' && typeof Reflect.get(value, name) !== 'object'),
    )
    const kept = names.slice(0, room)
    room -= kept.length
    ancestors.push(value)
    const members = kept.map((name) => [name, CREDENTIAL.test(name) ? '[hidden]' : copyMember(value, name)])
    ancestors.pop()
    if (kept.length < names.length) members.push(['…', '[cut]'])
    return Array.isArray(value) ? members.map(([, member]) => member) : Object.fromEntries(members)
  }
  return Object.fromEntries(
    Object.keys(fields).map((name) => {
      try {
        return [name, JSON.parse(JSON.stringify({ value: Reflect.get(fields, name) }, readable)).value]
      } catch {
        room = MAX_VALUES
        return [name, copyMember(fields, name)]
      }
    }),
  )
}
