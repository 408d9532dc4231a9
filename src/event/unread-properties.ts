import { isPlain } from '../base/members.ts'
import { hideNames, memberPath } from './json.ts'
import type { StandardSchema } from './standard-schema.ts'

type Members = Record<string, unknown>

const isObject = (value: unknown): value is Members => typeof value === 'object' && value !== null

/**
 * Runs a schema on a copy of the data that records which properties are read, and returns the paths of the others, in a
 * form that is safe to log: `data[…].passwordHash`. Never rejects.
 *
 * This is too inexact to remove a property, for example in a union or after a `preprocess`. It can only refuse a write.
 */
export async function findUnread(schema: StandardSchema, dataText: string): Promise<readonly string[]> {
  try {
    const reads = new Map<object, Set<string>>()
    const watched = watch(JSON.parse(dataText), reads)
    const result = await schema['~standard'].validate(watched)
    if (result.issues !== undefined) return []

    // Read the whole output, so that values that the schema passes through without reading, as with `z.unknown()`,
    // count as used.
    readAll(result.value, new Set())
    return [...unreadMembers(watched, result.value, 'data', reads)]
  } catch {
    return []
  }
}

const pathIn = (data: object, path: string, name: string): string =>
  Array.isArray(data) ? `${path}[${name}]` : memberPath(path, name)

/**
 * Deep-copies data, with getters that record each property access in `reads`. It avoids a Proxy, because a schema
 * transform that calls `structuredClone` would throw on one.
 */
function watch(data: unknown, reads: Map<object, Set<string>>): unknown {
  if (!isObject(data)) return data
  if (Array.isArray(data)) return data.map((item) => watch(item, reads))

  const copy = {}
  const read = new Set<string>()
  for (const name of Object.keys(data)) {
    let member = watch(data[name], reads)
    const get = (): unknown => {
      read.add(name)
      return member
    }
    const set = (value: unknown): void => {
      member = value
    }
    Object.defineProperty(copy, name, { get, set, enumerable: true, configurable: true })
  }

  reads.set(copy, read)
  return copy
}

function readAll(value: unknown, seen: Set<object>): void {
  if (!isObject(value) || seen.has(value)) return
  seen.add(value)
  for (const member of Object.values(value)) readAll(member, seen)
}

function* unreadMembers(
  data: unknown,
  output: unknown,
  path: string,
  reads: ReadonlyMap<object, ReadonlySet<string>>,
): Generator<string> {
  if (!isObject(data)) return

  const read = reads.get(data)
  const counterpart = isObject(output) ? output : undefined
  // The schema read no property of this object, but it may still have kept the whole object, for example inside a Map.
  // Report the properties as stripped only if the output has a plain object at the same position.
  if (read?.size === 0 && !(counterpart && isPlain(counterpart))) return

  for (const name of Object.keys(data)) {
    const inner = pathIn(data, path, name)
    if (read === undefined || read.has(name)) yield* unreadMembers(data[name], counterpart?.[name], inner, reads)
    else if (!(counterpart && Object.hasOwn(counterpart, name))) yield loggedPath(path, name, read.size > 0)
  }
}

/**
 * Returns the path to log for a property that the schema strips, such as `data[…].passwordHash`. Property names can be
 * customer data, for example in a map keyed by user name, so they are replaced with `[…]`.
 *
 * The last name in the path is kept if it looks like a fixed field name. It must have only letters and underscores, and
 * the schema must have read other properties of the same object.
 */
function loggedPath(parent: string, name: string, hasDeclaredSiblings: boolean): string {
  const isField = hasDeclaredSiblings && /^[A-Za-z_]{1,40}$/.test(name)
  return `${hideNames(parent)}${isField ? `.${name}` : '[…]'}`
}
