import { type Edit, put } from './edits.ts'
import type { Place } from './places.ts'
import { type Run, run, type Trial } from './trial.ts'

/** `counts` has the number of reads of each property that was read, by its path. */
export type Reads = Run & { readonly counts: ReadonlyMap<string, number> }

/**
 * Runs the schema once, with a getter at each of these properties. A property that the data lacks is added. One that
 * reaches the output counts as read, because the run compares the outputs.
 */
export async function countReads(trial: Trial, properties: Place[]): Promise<Reads> {
  const counts = new Map<string, number>()
  const watch: Edit = ({ name, path, value }, owner) => {
    const copy: unknown = Object.hasOwn(owner, name) ? Reflect.get(owner, name) : structuredClone(value)
    return {
      get: () => {
        counts.set(path, (counts.get(path) ?? 0) + 1)
        return copy
      },
      // ArkType converts values in place.
      set(this: object, converted: unknown) {
        Reflect.defineProperty(this, name, put(converted))
      },
    }
  }

  // Inner properties come first, so that editing them calls no getter.
  const innerFirst = properties.toSorted((one, other) => other.path.length - one.path.length)
  return { ...(await run(trial, innerFirst, watch)), counts }
}

/** Code asks any value for these names, to learn what kind of thing it is. */
const isTypeTest = (name: string): boolean => name in Object.prototype || /^(then|toJSON|length|~.*)$/.test(name)

/** The names that a schema looks up in an object, and whether it also lists all that the object has. */
type Lookups = { readonly names: Set<string>; isListed: boolean }

/** Runs the schema once, with a proxy around each of these objects. */
export async function watchLookups(trial: Trial, objects: Place[]): Promise<ReadonlyMap<Place, Lookups>> {
  const found = new Map<Place, Lookups>()
  const watch: Edit = (place, owner) => {
    const lookups: Lookups = { names: new Set(), isListed: false }
    found.set(place, lookups)
    const trap =
      <Result>(ask: (target: object, name: string | symbol) => Result) =>
      (target: object, name: string | symbol): Result => {
        if (typeof name === 'string' && !isTypeTest(name)) lookups.names.add(name)
        return ask(target, name)
      }
    const traps: ProxyHandler<object> = {
      get: trap(Reflect.get),
      has: trap(Reflect.has),
      getOwnPropertyDescriptor: trap(Reflect.getOwnPropertyDescriptor),
      ownKeys: (target) => {
        lookups.isListed = true
        return Reflect.ownKeys(target)
      },
    }
    return put(new Proxy(Reflect.get(owner, place.name), traps))
  }

  if (objects.length > 0) await run(trial, objects, watch)
  return found
}

/** Returns the objects in which the schema looks for a property that they lack. So it declares fields for them. */
export async function findSearched(trial: Trial, objects: Place[]): Promise<Place[]> {
  const lookups = await watchLookups(trial, objects)
  const lacks = ({ value }: Place, name: string): boolean => !Object.hasOwn(Object(value), name)
  return objects.filter((place) =>
    lookups
      .get(place)
      ?.names.values()
      .some((name) => lacks(place, name)),
  )
}
