import { isObject } from './members.ts'
import { describeThrown, isError } from './thrown.ts'

/**
 * The maximum nesting depth that is copied into a log line. It is enough for an HTTP client's response object,
 * including its body.
 */
const MAX_DEPTH = 8
/**
 * The maximum number of nested values that are copied for one log field. The limit is per field, so that a large field
 * cannot crowd out the other fields.
 */
const MAX_VALUES = 1000
/**
 * Matches the names of properties to redact in logs. An HTTP client's response object also contains the request,
 * including its credentials.
 */
export const CREDENTIAL: RegExp = /^auth$|authorization|cookie|api[-_]?key|password|secret|token$/i

/**
 * A `JSON.stringify` replacer for Errors and bigints. Without it, an Error would be serialized as `{}`, and a bigint
 * would throw.
 */
export function readable(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name]
  if (isError(original)) return describeThrown(original)
  return typeof value === 'bigint' ? String(value) : value
}

/**
 * Makes log fields serializable after `JSON.stringify` has thrown on them. Fields that serialize are kept as they are.
 * In the others, placeholders such as `[circular]` replace circular references, throwing getters, credentials and
 * oversized parts.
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
    // For a stream, such as an HTTP request or a socket, copy only public properties with primitive values. Its nested
    // objects lead to most other objects in the process, and its private `_header` contains the raw HTTP headers, which
    // may include credentials.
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
