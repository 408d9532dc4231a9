import { isObject } from '../../base/members.ts'
import { memberPath } from '../json.ts'

/** A value in an event's data: the data itself, a property or an item. */
export type Place = {
  readonly parent?: Place
  readonly name: string
  readonly value: unknown
  /** For example, `data.lines[3].sku`. */
  readonly path: string
  /** The same for all items of a list or record: `data.lines[].sku`. */
  readonly column: string
  /** The innermost such item: `data.lines[3]`. */
  readonly item: string
}

/** Names can be data too, as in a record of user ids. This tells the usual names of fields from most of those. */
export const FIELD_NAME = /^[A-Za-z_]{1,40}$/
/** In an object with more properties than this, such names count as the keys of a record. */
const RECORD_SIZE = { fieldNames: 200, otherNames: 16 }

export const rootOf = (value: unknown): Place => ({ name: 'data', value, path: 'data', column: 'data', item: 'data' })

/** Returns the places of `members`, which are in the object or array at `parent`, or could be added to it. */
export function placesAt(parent: Place, members: unknown = parent.value): Place[] {
  return Object.entries(isObject(members) ? members : {}).map(([name, value], _, { length }) => {
    const path = pathIn(members, parent.path, name)
    const isItem = Array.isArray(members) || length > RECORD_SIZE[FIELD_NAME.test(name) ? 'fieldNames' : 'otherNames']
    const column = isItem ? `${parent.column}[]` : memberPath(parent.column, name)
    return { parent, name, value, path, column, item: isItem ? path : parent.item }
  })
}

export const pathIn = (owner: unknown, path: string, name: string): string =>
  Array.isArray(owner) ? `${path}[${name}]` : memberPath(path, name)

/** Returns a path and those around it: `data`, `data.lines` and `data.lines[3]`. */
export const pathsTo = (path: string): string[] =>
  Array.from(path.matchAll(/[.[]|$/g), ({ index }) => path.slice(0, index))

/** Returns the places around a place, from its owner to the root. */
export const ownersOf = ({ parent }: Place): Place[] => (parent ? [parent, ...ownersOf(parent)] : [])

/** Returns what other data, such as a schema's output, has at a place. */
export const valueAt = (data: unknown, { parent, name }: Place): unknown =>
  parent ? Object(valueAt(data, parent))[name] : data

export const isProperty = ({ parent }: Place): boolean => parent !== undefined && !Array.isArray(parent.value)

/** Leaves out the places that are among `others`, or inside one of them. */
export function outside(places: Place[], others: Place[]): Place[] {
  if (others.length === 0) return places
  const paths = new Set(others.map(({ path }) => path))
  const isInside = (place?: Place): boolean => place !== undefined && (paths.has(place.path) || isInside(place.parent))
  return places.filter((place) => !isInside(place))
}

export const placesIn = (place: Place): Place[] => placesAt(place).flatMap((member) => [member, ...placesIn(member)])

/** Returns the single values at or inside a place. An empty object or array counts as one. */
export function leavesIn(place: Place): Place[] {
  const members = placesAt(place)
  return members.length === 0 ? [place] : members.flatMap(leavesIn)
}
