import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../../base/members.ts'
import type { StandardSchema } from '../standard-schema.ts'
import {
  type Branch,
  declarationsAt,
  descriptionsLike,
  hasSideWithout,
  isBehindPreprocess,
  likelyDeclarationsAt,
} from './branches.ts'
import { valuesIn } from './compare.ts'
import { describe } from './describe.ts'
import type { Description } from './description.ts'
import { leavesIn, ownersOf, type Place, placesAt, valueAt } from './places.ts'

/** A single value that is none of the `defaults` that the schema declares for its place. */
type Deviation = { readonly place: Place; readonly defaults: unknown[] }

/**
 * Tells whether a schema declares a default for a property that the data lacks. In a union, each branch that the data
 * can take must have one, and so must each optional side of the property's own union. An empty default counts as none,
 * because a transform fills it in with `??` or `||`.
 */
export function declarationOf(schema: StandardSchema, place: Place): 'default' | 'no-default' | 'unknown' {
  const { input } = describe(schema)
  const declarations = declarationsAt(input, place)
  if (declarations.flat().length === 0) return 'unknown'

  const isBypassed = (one: Description): boolean => !hasDefault(one) && hasSideWithout(input, one, hasDefault)
  const without = declarations.filter((branch) => !branch.some(hasDefault) || branch.some(isBypassed))
  if (without.length === 0) return 'default'

  const hides = (branch: Branch): boolean => branch.some(({ hidesDefault }) => hidesDefault)
  if (without.every(hides)) return 'unknown'

  // Behind a `preprocess`, no branch is ruled out, and a hidden default cannot be recognized by its value.
  const isInDoubt = without.some(hides) && isBehindPreprocess(input, place)
  return isInDoubt && likelyDeclarationsAt(input, place).some(hides) ? 'unknown' : 'no-default'
}

function hasDefault(description: Description): boolean {
  if (description.getDefault === undefined) return 'default' in description && description.default !== null
  return resultOf(description.getDefault).every((value) => !isEmpty(value))
}

const isEmpty = (value: unknown): boolean => (value ?? '') === ''

/** Returns the single values in an added property that are not what the schema declares as its default. */
export function undeclaredValuesIn(schema: StandardSchema, added: Place): Place[] {
  return deviationsIn(schema, added)?.map(({ place }) => place) ?? leavesIn(added)
}

/** Returns the single values that were filled into a default such as `{}`, and have no default of their own. */
export function filledValuesIn(schema: StandardSchema, added: Place): Place[] {
  const filled = deviationsIn(schema, added)?.filter(
    ({ place, defaults }) => place !== added && defaults.every(isEmpty),
  )
  return filled?.map(({ place }) => place).filter((place) => declarationOf(schema, place) !== 'default') ?? []
}

/** Undefined if the schema declares no value for this property. */
function deviationsIn(schema: StandardSchema, added: Place): Deviation[] | undefined {
  const { input, output } = describe(schema)
  const descriptions = declarationsAt(input, added).flat()
  if (descriptions.length === 0) return undefined

  // The default of a pipe's last step shows only in the output, where the branch is unknown.
  const isInOutput = !descriptions.some(declaresValue) && !descriptionsLike(input, added).some(declaresValue)
  // A missing value with a fallback stays missing, as each invalid value stays as it was given.
  const defaults = defaultsOf(isInOutput ? descriptionsLike(output, added) : descriptions)
  return defaults.length === 0 ? undefined : deviationsFrom(defaults, added, input)
}

/** A default such as `{}` gains the defaults of its properties. */
function deviationsFrom(defaults: unknown[], place: Place, input: Description): Deviation[] {
  if (defaults.some((value) => isSameJson(value, place.value))) return []
  const members = placesAt(place)
  if (members.length === 0) return [{ place, defaults }]

  return members.flatMap((member) => {
    const parts = defaults.map((value) => Object(value)[member.name])
    return deviationsFrom([...parts, ...valuesOf(declarationsAt(input, member).flat())], member, input)
  })
}

/** Whether a `preprocess` can have moved another property to this place. */
export const isPreprocessed = (schema: StandardSchema, place: Place): boolean =>
  isBehindPreprocess(describe(schema).input, place)

/**
 * Whether a schema declares a place, and a fallback for it or for an object around it. Another branch of a union can
 * strip the same property. So each branch that the data can take must agree, unless `output` has the fallback there.
 */
export function hasFallback(schema: StandardSchema, place: Place, output: unknown): boolean {
  if (!withFallbacks.getOrInsertComputed(schema, declaresFallback)) return false

  const at = (one: Place): Branch[] => declarationsAt(describe(schema).input, one)
  const isCaught = (one: Place): boolean => at(one).every((branch) => branch.some(({ getFallback }) => getFallback))
  const declarations = at(place)
  if (declarations.every(({ length }) => length > 0) && [place, ...ownersOf(place)].some(isCaught)) return true

  const result = valueAt(output, place)
  if (result === undefined || result === place.value) return false
  const fallbacks = declarations.flat().flatMap(({ getFallback }) => resultOf(getFallback))
  return fallbacks.some((value) => isSameJson(value, result))
}

/** Most schemas have no fallback, and then no write needs to look up the branch of each changed value. */
const withFallbacks = new WeakMap<StandardSchema, boolean>()
const declaresFallback = (schema: StandardSchema): boolean => descriptionsIn(schema).some((one) => one.getFallback)
const descriptionsIn = (schema: StandardSchema): Description[] => valuesIn(describe(schema).input).filter(isObject)

/** Whether Zod declares a property as `unknown` or `any`, without a fallback or a transform of its own. */
export function isUnchecked(schema: StandardSchema, place: Place): boolean {
  // The `optional` of Zod Mini only wraps another description.
  const descriptions = declarationsAt(describe(schema).input, place).flat()
  return descriptions.length > 0 && descriptions.every((one) => one.isUnchecked ?? (one.isOptional && one.allOf))
}

/**
 * Returns the properties that Zod declares in no spelling, in objects that no transform follows. There, the output has
 * the name of each declared property that got a value. Other libraries, such as Effect, can drop it.
 */
export function surelyUndeclared(schema: StandardSchema, places: Place[]): Place[] {
  if (schema['~standard'].vendor !== 'zod') return []
  const { input, output } = describe(schema)
  const isDeclared = (place: Place): boolean => [input, output].some((side) => descriptionsLike(side, place).length > 0)
  const listsNames = (owner: Place): boolean =>
    descriptionsLike(output, owner).some(({ properties = {} }) => Object.keys(properties).length > 0)
  return places.filter((place) => place.parent && listsNames(place.parent) && !isDeclared(place))
}

/** Returns the names of all properties that a schema declares, at any depth. */
export function declaredNames(schema: StandardSchema): Set<string> {
  const descriptions = descriptionsIn(schema)
  return new Set(descriptions.flatMap(({ properties }) => (isObject(properties) ? Object.keys(properties) : [])))
}

const declaresValue = (one: Description): boolean => 'default' in one || 'getDefault' in one || 'getFallback' in one
const isValue = (value: unknown): boolean => value !== undefined && typeof value !== 'function'
const defaultsOf = (descriptions: Description[]): unknown[] =>
  descriptions.flatMap((one) => [one.default, ...resultOf(one.getDefault)]).filter(isValue)
const valuesOf = (descriptions: Description[]): unknown[] => [
  ...defaultsOf(descriptions),
  ...descriptions.flatMap(({ getFallback }) => resultOf(getFallback)).filter(isValue),
]

/** The list is empty if the function throws, as a fallback does that expects the issues as its argument. */
function resultOf(getter: (() => unknown) | undefined): unknown[] {
  try {
    return getter ? [getter()] : []
  } catch {
    return []
  }
}

function isSameJson(declared: unknown, value: unknown): boolean {
  return isDeepStrictEqual(declared instanceof Date ? declared.toJSON() : declared, value)
}
