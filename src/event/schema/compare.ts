import { types } from 'node:util'
import { isObject, isPlain } from '../../base/members.ts'
import { leavesIn, type Place, pathIn, placesAt } from './places.ts'

/**
 * Only the data has the `missing` properties, and only the output the `added` ones. The single values in `altered` do
 * not come back as given. `replacements` has what the output has instead, and its instances. `isReshaped` if an object
 * or array has no counterpart.
 */
export type Comparison = Record<'missing' | 'added' | 'altered', Place[]> & {
  replacements: unknown[]
  isReshaped: boolean
}

const own = (owner: object, name: string): unknown => (Object.hasOwn(owner, name) ? Object(owner)[name] : undefined)
const lengthOf = (value: object): number | undefined => (Array.isArray(value) ? value.length : undefined)
const isInstance = (value: object): boolean => !Array.isArray(value) && !isPlain(value) && 'constructor' in value

/** Whether the output is the data again. A value may have been converted, as from text to a number or a date. */
export function agrees(data: unknown, output: unknown): boolean {
  if (!isObject(data)) {
    if (!isObject(output)) return data === output || (output !== undefined && String(output) === String(data))
    return types.isDate(output) && output.getTime() === new Date(data as string).getTime()
  }
  if (!isObject(output) || lengthOf(data) !== lengthOf(output)) return false
  if (Array.isArray(data)) return data.every((item, n) => agrees(item, (output as unknown[])[n]))
  if (!isPlain(output)) return false

  // A plain loop, because this runs for each object of each event.
  for (const name in data)
    if (!Object.hasOwn(output, name) || !agrees(Object(data)[name], Object(output)[name])) return false
  return Object.keys(data).length === Object.keys(output).length
}

export function compare(root: Place, output: unknown): Comparison {
  const found: Comparison = { missing: [], added: [], altered: [], replacements: [], isReshaped: false }

  const visit = (place: Place, result: unknown): void => {
    const { value, parent } = place
    if (agrees(value, result)) return
    if (isObject(value) && isObject(result) && canPair(value, result)) {
      if (isInstance(result)) found.replacements.push(result)
      for (const member of placesAt(place)) visit(member, own(result, member.name))
      for (const member of placesAt(place, result))
        if (member.value !== undefined && !Object.hasOwn(value, member.name)) found.added.push(member)
      return
    }

    for (const leaf of leavesIn(place)) found.altered.push(leaf)
    if (result === undefined && parent && !Array.isArray(parent.value)) found.missing.push(place)
    else if (isObject(value)) found.isReshaped = true
    else found.replacements.push(result)
  }
  visit(root, output)
  return found
}

/** A list of another length has been filtered, so an index no longer names the same item. */
function canPair(given: object, result: object): boolean {
  return lengthOf(given) === lengthOf(result) && showsAll(result)
}

/** Whether all that an object holds is in its enumerable properties. */
function showsAll(value: object): boolean {
  if (Array.isArray(value)) return true
  const count = Object.keys(value).length
  if (count < Reflect.ownKeys(value).length) return false
  return !isInstance(value) || (count > 0 && !hasPrivateFields(Object.getPrototypeOf(value)?.constructor))
}

/** Only the source of a class reveals a private field: `this.#field`, or the WeakMap that it was compiled to. */
function hasPrivateFields(type: unknown): boolean {
  if (typeof type !== 'function') return false
  return /\.#[\w$]|(set|add)\(this,/i.test(String(type)) || hasPrivateFields(Object.getPrototypeOf(type))
}

/** Whether a value, or one inside it, can hold something that {@link differences} does not see. */
export function canHide(value: unknown, seen = new Set<unknown>()): boolean {
  if (!isObject(value) || types.isDate(value) || seen.has(value)) return typeof value === 'function'
  seen.add(value)
  return isInstance(value) || !showsAll(value) || Object.values(value).some((member) => canHide(member, seen))
}

/** Returns the innermost paths at which two outputs differ, each with what the second one has there. */
export function differences(first: unknown, second: unknown): Map<string, unknown> {
  const found = new Map<string, unknown>()

  const visit = (one: unknown, other: unknown, path: string, ancestors: readonly unknown[]): void => {
    if (Object.is(one, other) || ancestors.includes(one)) return
    if (!isObject(one) || !isObject(other) || lengthOf(one) !== lengthOf(other)) {
      if (typeof one !== 'function' || typeof other !== 'function') found.set(path, other)
      return
    }
    const [left, right, inner] = [membersOf(one), membersOf(other), [...ancestors, one]]
    // This comes first, because `toJSON` can fill a cache among the members.
    visit(jsonOf(one), jsonOf(other), path, inner)
    for (const name of new Set([...Object.keys(left), ...Object.keys(right)]))
      if (own(left, name) !== own(right, name))
        visit(own(left, name), own(right, name), pathIn(left, path, name), inner)
  }
  visit(first, second, 'data', [])
  return found
}

const membersOf = (value: object): object => (types.isMap(value) || types.isSet(value) ? [...value] : value)

function jsonOf(value: { toJSON?: () => unknown }): unknown {
  try {
    return value.toJSON?.()
  } catch {
    return undefined
  }
}
