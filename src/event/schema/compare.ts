import { types } from 'node:util'
import { isObject, isPlain } from '../../base/members.ts'
import { isProperty, leavesIn, type Place, pathIn, placesAt } from './places.ts'

export type Comparison = {
  /** The properties that only the data has. */
  readonly missing: Place[]
  /** The properties that only the output has. */
  readonly added: Place[]
  /** The objects and arrays for which the output has something of another form. */
  readonly reshaped: Place[]
  /** The single values that do not come back as given. */
  readonly altered: Place[]
  /** What the output has instead of a single value, and its instances. */
  readonly replacements: unknown[]
  /** What the output has instead of the `reshaped` places. */
  readonly newForms: unknown[]
  /** The paths of the `missing` properties whose name the output still has, with the value `undefined`. */
  readonly unset: Set<string>
  /** The paths of the objects to which the output adds a name with the value `undefined`. */
  readonly withUnset: Set<string>
}

/** Returns the output's name for each property of the data that it has renamed. */
type Renames = (given: object, result: object) => ReadonlyMap<string, string>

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

/** Pairs the places of the data with those of the output, by name and index. */
export function compare(root: Place, output: unknown, renamesOf?: Renames): Comparison {
  const found: Comparison = {
    missing: [],
    added: [],
    reshaped: [],
    altered: [],
    replacements: [],
    newForms: [],
    unset: new Set(),
    withUnset: new Set(),
  }

  const visitMembers = (place: Place, value: object, result: object): void => {
    if (isInstance(result)) found.replacements.push(result)
    const renames = renamesOf?.(value, result)
    for (const member of placesAt(place)) {
      const name = renames?.get(member.name) ?? member.name
      if (Object.hasOwn(result, name) && own(result, name) === undefined) found.unset.add(member.path)
      visit(member, own(result, name))
    }

    const newNames = new Set(renames?.values())
    const isNew = (name: string): boolean => !Object.hasOwn(value, name) && !newNames.has(name)
    if (!Object.keys(result).some(isNew)) return
    for (const member of placesAt(place, result).filter(({ name }) => isNew(name)))
      if (member.value === undefined) found.withUnset.add(place.path)
      else found.added.push(member)
  }

  const visit = (place: Place, result: unknown): void => {
    const { value } = place
    if (agrees(value, result)) return
    if (isObject(value) && isObject(result) && canPair(value, result)) {
      visitMembers(place, value, result)
      return
    }

    for (const leaf of leavesIn(place)) found.altered.push(leaf)
    if (result === undefined && isProperty(place)) found.missing.push(place)
    else if (!isObject(value)) found.replacements.push(result)
    else {
      found.reshaped.push(place)
      found.newForms.push(result)
    }
  }
  visit(root, output)
  return found
}

/** Pairs names that differ only in case and punctuation, such as `user_id` and `userId`, if no third one does too. */
export const respellings: Renames = (given, result) => {
  const namesOnlyIn = (one: object, other: object): Map<string, string[]> =>
    Map.groupBy(
      Object.keys(one).filter((name) => !Object.hasOwn(other, name)),
      (name) => name.replace(/[-_.$@ ]/g, '').toLowerCase(),
    )

  const renames = new Map<string, string>()
  const newNames = namesOnlyIn(result, given)
  for (const [letters, [oldName, secondOld]] of namesOnlyIn(given, result)) {
    const [newName, secondNew] = newNames.get(letters) ?? []
    if (oldName && newName && secondOld === undefined && secondNew === undefined) renames.set(oldName, newName)
  }
  return renames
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

/** Returns a value, and all that can be seen inside it. Each object is opened once. */
export function valuesIn(value: unknown): unknown[] {
  const values = [value]
  const opened = new Set<object>()
  for (const one of values) {
    if (!isObject(one) || opened.has(one)) continue
    opened.add(one)
    for (const member of Object.values(membersOf(one))) values.push(member)
  }
  return values
}

/** Whether a value is known to hold more than it shows. Unlike {@link canHide}, this trusts an ordinary instance. */
export function isOpaque(value: unknown): boolean {
  if (!isObject(value)) return typeof value === 'function'
  return !types.isDate(value) && !showsAll(membersOf(value))
}

/** Returns the innermost paths at which two outputs differ, each with what the second one has there. */
export function differences(first: unknown, second: unknown): Map<string, unknown> {
  const found = new Map<string, unknown>()

  const visit = (one: unknown, other: unknown, path: string, ancestors: readonly unknown[]): void => {
    if (Object.is(one, other) || isSameDate(one, other) || ancestors.includes(one)) return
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

/** A shortcut, because `toJSON` of a date is slow. */
const isSameDate = (one: unknown, other: unknown): boolean =>
  types.isDate(one) && types.isDate(other) && one.constructor === Date && one.getTime() === other.getTime()

const membersOf = (value: object): object => (types.isMap(value) || types.isSet(value) ? [...value] : value)

function jsonOf(value: { toJSON?: () => unknown }): unknown {
  try {
    return value.toJSON?.()
  } catch {
    return undefined
  }
}
