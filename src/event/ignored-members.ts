import { isPlain } from '../base/members.ts'
import { hideNames, memberPath } from './json.ts'
import type { StandardSchema } from './standard-schema.ts'

type Members = Record<string, unknown>

const isObject = (value: unknown): value is Members => typeof value === 'object' && value !== null

/** For each schema, the missing members that it has turned out to use. So a transform runs twice only once. */
const used = new WeakMap<StandardSchema, Set<string>>()
/** The keys of a record have no end. */
const MAX_USED = 1000

/**
 * Returns the paths of the members that a schema strips, for a log: `data[…].passwordHash`. `output` is what it has
 * returned for the JSON text. Never rejects.
 *
 * A member is also missing in the output if a transform has renamed it. Standard Schema does not say which members a
 * schema declares. So the schema runs once more, on data that notices what is read.
 */
export async function findIgnored(
  schema: StandardSchema,
  dataText: string,
  output: unknown,
): Promise<readonly string[]> {
  try {
    const known = used.get(schema) ?? new Set()
    const data: unknown = JSON.parse(dataText)
    const missing = [...missingMembers(data, output, 'data')].map(withoutIndexes)
    if (known.size > MAX_USED || missing.every((path) => known.has(path))) return []
    const reads = new Map<object, Set<string>>()
    const watched = watch(data, reads)
    const result = await schema['~standard'].validate(watched)
    if (result.issues !== undefined) return []
    // What the schema passes on unread, as for `z.unknown()`, is used too.
    readAll(result.value, new Set())
    const ignored = [...unreadMembers(watched, result.value, 'data', reads)]
    if (ignored.length === 0) for (const path of missing) known.add(path)
    used.set(schema, known)
    return [...new Map(ignored.reverse().map((path) => [withoutIndexes(path), path])).values()].reverse()
  } catch {
    return []
  }
}

const withoutIndexes = (path: string): string => path.replace(/\[\d+\]/g, '[]')

const pathIn = (data: object, path: string, name: string): string =>
  Array.isArray(data) ? `${path}[${name}]` : memberPath(path, name)

function* missingMembers(data: unknown, output: unknown, path: string): Generator<string> {
  if (!isObject(data)) return
  for (const [name, member] of Object.entries(data)) {
    const isKept = isObject(output) && Object.hasOwn(output, name)
    if (!isKept) yield pathIn(data, path, name)
    if (isObject(member)) yield* missingMembers(member, isKept ? output[name] : undefined, pathIn(data, path, name))
  }
}

/** Copies data with getters that note each read. `structuredClone` in a transform would refuse a Proxy. */
function watch(data: unknown, reads: Map<object, Set<string>>): unknown {
  if (!isObject(data)) return data
  if (Array.isArray(data)) return data.map((item) => watch(item, reads))
  const [copy, read] = [{}, new Set<string>()]
  for (const name of Object.keys(data)) {
    let member = watch(data[name], reads)
    const get = (): unknown => read.add(name) && member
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
  // An object that nothing has read may be kept whole, in a private field or a Map.
  if (read?.size === 0 && !(counterpart && isPlain(counterpart))) return
  for (const name of Object.keys(data)) {
    const inner = pathIn(data, path, name)
    if (read === undefined || read.has(name)) yield* unreadMembers(data[name], counterpart?.[name], inner, reads)
    else if (!(counterpart && Object.hasOwn(counterpart, name))) yield loggedPath(path, name, read.size > 0)
  }
}

/**
 * Names a stripped property only if it is a field of an object type: the schema has read other properties beside it, and
 * the name has only letters. Any other name may be the key of a map, and so may the names of its parents.
 */
function loggedPath(parent: string, name: string, hasDeclaredSiblings: boolean): string {
  const isField = hasDeclaredSiblings && /^[A-Za-z_]{1,40}$/.test(name)
  return `${hideNames(parent)}${isField ? `.${name}` : '[…]'}`
}
