import type { Place } from './places.ts'

/** Describes the property to put at a place, whose `owner` is in a copy of the data. Undefined removes it. */
export type Edit = (place: Place, owner: object) => PropertyDescriptor | undefined

export const put = (value: unknown): PropertyDescriptor => ({ value, writable: true })
export const remove: Edit = () => undefined
/** A value that hardly any schema accepts. It carries its path, so that it is recognized elsewhere in an output. */
export const nonsense: Edit = ({ path }) => put([[null, { path }]])
/** Another value of the same type, which most schemas accept. */
export const similar: Edit = ({ value }) => {
  if (typeof value === 'string') return put(`x${value}`)
  return put(typeof value === 'number' ? value + 1 : !value)
}
/** A falsy value for a truthy one, and the other way round. */
export const opposite: Edit = ({ value }) => {
  if (typeof value === 'string' || value === null) return put(value ? '' : 'x')
  return put(typeof value === 'number' ? Number(!value) : !value)
}

/** Parses the data, and edits it at these places. */
export function edited(dataText: string, places: readonly Place[], edit: Edit): unknown {
  const holder = { data: JSON.parse(dataText) }
  // `Object` returns a spare owner if an earlier edit has removed the real one.
  const ownerOf = ({ parent }: Place): object => (parent ? Object(Reflect.get(ownerOf(parent), parent.name)) : holder)

  for (const place of places) {
    const owner = ownerOf(place)
    const property = edit(place, owner)
    if (property === undefined) Reflect.deleteProperty(owner, place.name)
    else Reflect.defineProperty(owner, place.name, { enumerable: true, configurable: true, ...property })
  }
  return holder.data
}
