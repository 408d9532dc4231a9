import { systemClock } from '../../base/clock.ts'
import { jsonText } from '../json.ts'
import type { Comparison } from './compare.ts'
import { declarationOf } from './declared-properties.ts'
import { type Edit, edited, nonsense, put, remove, similar } from './edits.ts'
import { passing, passingAnyValue } from './passing.ts'
import { leavesIn, type Place, pathsTo, placesIn } from './places.ts'
import { isSame, isValid, type Run, run, type Trial, waitForTick } from './trial.ts'

/** A random default can seem to depend on another property by chance, but hardly this many times in a row. */
const ROUNDS = 6
const DAY_MS = 86_400_000

/** Returns the defaults among the added properties. A transform can also add a secret, or a value from elsewhere. */
export async function findDefaults(trial: Trial, root: Place, { added, missing }: Comparison): Promise<Place[]> {
  // The schema checks a default.
  let places = added.flatMap(asJson)
  const undeclared = places.filter((place) => !hasDeclaredDefault(trial, place))
  places = without(places, await passingAnyValue(trial, undeclared, isValid))

  // A constant that is declared without a default comes from a transform. A time in seconds only seems constant.
  const optional = places.filter((place) => declarationOf(trial.schema, place) === 'no-default')
  const timeless = optional.filter(({ value }) => !looksLikeTime(value))
  places = without(places, await findConstant(trial, timeless))

  // No part of a default is taken from another property.
  let taken = places.flatMap(leavesIn)
  for (let round = 0; round < ROUNDS && taken.length > 0; round++)
    taken = await findConstant(trial, await findDependent(trial, taken, root, missing))
  places = await passing(trial, without(places, taken), ownValue, isValid)
  if (places.length === 0) return []

  // As input, it comes back unchanged, and the schema does not put it back over another value.
  places = without(places, changedBy(await run(trial, places, ownValue), places))
  return without(places, await passing(withDefaults(trial, places), places.flatMap(leavesIn), similar, isSame))
}

export const withDefaults = (trial: Trial, defaults: Place[]): Trial =>
  defaults.length === 0 ? trial : { ...trial, dataText: JSON.stringify(edited(trial.dataText, defaults, ownValue)) }

export function looksLikeTime(value: unknown): boolean {
  if (typeof value === 'string') return /^\d{4}-\d\d-\d\d(T|$)/.test(value)
  if (typeof value !== 'number') return value instanceof Date
  return [value, value * 1000].some((ms) => Math.abs(ms - systemClock.now()) <= DAY_MS)
}

const ownValue: Edit = ({ value }) => put(structuredClone(value))
const entryOf = ({ name, value }: Place): string => JSON.stringify([name, value])
const hasDeclaredDefault = ({ schema }: Trial, place: Place): boolean => declarationOf(schema, place) === 'default'

/** Leaves out the places that are among `others`, or contain one of them. */
function without(places: Place[], others: Place[]): Place[] {
  const paths = new Set(others.flatMap(({ path }) => pathsTo(path)))
  return places.filter(({ path }) => !paths.has(path))
}

function asJson(place: Place): Place[] {
  try {
    return [{ ...place, value: JSON.parse(jsonText(place.value, place.path)) }]
  } catch {
    return []
  }
}

function changedBy({ changes }: Run, places: Place[]): Place[] {
  const around = new Set([...changes.keys()].flatMap(pathsTo))
  return places.filter(({ path }) => around.has(path) || pathsTo(path).some((outer) => changes.has(outer)))
}

async function findConstant(trial: Trial, places: Place[]): Promise<Place[]> {
  if (places.length === 0) return []
  waitForTick(systemClock.now())
  return without(places, changedBy(await run(trial), places))
}

/** Finds the added values that change with a missing property, or with one that has their name or value. */
async function findDependent(trial: Trial, added: Place[], root: Place, missing: Place[]): Promise<Place[]> {
  const names = new Set(added.map(({ name }) => name))
  const values = new Set(added.map(({ value }) => value))
  const sources = placesIn(root).filter(({ name, value }) => names.has(name) || values.has(value))

  const runs = missing.length === 0 ? [] : [await run(trial, missing, nonsense)]
  let fixed = sources
  for (const edit of [remove, similar]) {
    const editable = await passing(trial, sources, edit, isValid)
    if (editable.length > 0) runs.push(await run(trial, editable, edit))
    fixed = without(fixed, editable)
  }

  // No run can rule out a source that the schema allows no edit of. It counts if it has both the name and the value.
  const twins = new Set(fixed.map(entryOf))
  const doubtful = added.filter((one) => twins.has(entryOf(one)) && !hasDeclaredDefault(trial, one))
  return [...new Set([...doubtful, ...runs.flatMap((one) => changedBy(one, added))])]
}
