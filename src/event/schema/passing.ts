import { valuesIn } from './compare.ts'
import { type Edit, nonsense, opposite, similar } from './edits.ts'
import { isProperty, ownersOf, type Place, pathsTo, placesAt } from './places.ts'
import { countReads, watchLookups } from './reads.ts'
import { type isSame, type Run, run, type Trial } from './trial.ts'

/** Returns the places where any value passes `test`. Nonsense alone proves too little: it is truthy, and gets a fallback. */
export async function passingAnyValue(trial: Trial, places: Place[], test: typeof isSame): Promise<Place[]> {
  return passing(trial, await passing(trial, places, nonsense, test), opposite, test)
}

/** A longer column is not split into its items, so that the number of runs does not grow with the data. */
const MAX_SINGLE_ITEMS = 8

/**
 * Returns the places that can be edited without failing `test`. It tries them all at once, and then without those that
 * the run blames. If that fails too, as in a union that reports one issue for all, it tries each column.
 */
export async function passing(trial: Trial, places: Place[], edit: Edit, test: typeof isSame): Promise<Place[]> {
  const first = places.length === 0 ? undefined : await run(trial, places, edit)
  if (first === undefined || test(first)) return places
  if (places.length === 1) return []

  // Within one column, an item has only one place, so it is enough that a run names the item.
  const scope = places.every(({ column }) => column === places[0]?.column) ? 'item' : 'path'
  const { blamed = [], rest = [] } = Object.groupBy(places, blame(first, scope))
  const second = rest.length > 0 && blamed.length > 0 ? await run(trial, rest, edit) : undefined
  if (second && test(second)) return rest

  // If a place is blamed without being edited, the schema moves values, and blame means nothing.
  const open = second && blamed.map(blame(second, scope)).includes('blamed') ? places : rest
  if (scope === 'item' && open.length > MAX_SINGLE_ITEMS) return passingInLongColumn(trial, open, edit, test)

  const passed: Place[][] = []
  for (const part of Map.groupBy(open, (place) => (scope === 'item' ? place : place.column)).values())
    passed.push(await passing(trial, part, edit, test))
  return passed.flat()
}

/** The issues name no item. So this tries together the items that seem to take the same branch of a union. */
async function passingInLongColumn(trial: Trial, column: Place[], edit: Edit, test: typeof isSame): Promise<Place[]> {
  const branches = await splitByBranch(trial, column)
  const passed: Place[][] = []
  for (const places of branches) {
    if (branches.length > 1 && test(await run(trial, places, edit))) {
      passed.push(places)
      continue
    }
    // With values that the schema accepts, the output shows which items need theirs.
    const { rest: unused = [] } = Object.groupBy(places, blame(await run(trial, places, similar), 'item'))
    if (unused.length > 0 && unused.length < places.length && test(await run(trial, unused, edit))) passed.push(unused)
  }
  return passed.flat()
}

/**
 * Each branch that a plain union tries reads an item again, so the number of reads tells the branches apart. So do the
 * names that are looked up in it, and a value that is not in the output. A wrong split only costs runs.
 */
async function splitByBranch(trial: Trial, column: Place[]): Promise<Place[][]> {
  const owners = new Set(column.flatMap(ownersOf))
  const members = [...owners].flatMap((owner) => placesAt(owner)).filter(isProperty)
  const { counts } = await countReads(trial, members)

  const visits = new Map<Place | undefined, number>()
  for (const { parent, path } of members) visits.set(parent, Math.max(visits.get(parent) ?? 0, counts.get(path) ?? 0))
  const lookups = await watchLookups(trial, [...new Set(members.flatMap(({ parent }) => parent ?? []))])
  const traceOf = (owner: Place): string => {
    const { names = [], isListed = false } = lookups.get(owner) ?? {}
    // A copy looks up the names of the data, which can differ in each item.
    return [visits.get(owner), ...(isListed ? [] : [...names].sort())].join()
  }
  const traces = new Map(owners.values().map((owner) => [owner, traceOf(owner)]))

  const shown = new Set(valuesIn(trial.output))
  const branchOf = (place: Place): string =>
    [shown.has(place.value), counts.get(place.path), ...ownersOf(place).map((owner) => traces.get(owner))].join()
  return [...Map.groupBy(column, branchOf).values()]
}

function blame({ changes }: Run, scope: 'item' | 'path'): (place: Place) => 'blamed' | 'rest' {
  const changed = new Set([...changes.keys()].flatMap(pathsTo))
  const moved = new Set([...changes.values()].map((value) => (Array.isArray(value) ? value[0]?.[1]?.path : undefined)))
  return (place) => (changed.has(place[scope]) || moved.has(place.path) ? 'blamed' : 'rest')
}
