import { systemClock } from '../../base/clock.ts'
import { issuePath } from '../define-event.ts'
import type { StandardSchema } from '../standard-schema.ts'
import { differences } from './compare.ts'
import { type Edit, edited, nonsense, opposite, remove, similar } from './edits.ts'
import { type Place, pathsTo } from './places.ts'

/** Data to run a schema on, and the output of its first run. All trials of one event share `runs`. */
export type Trial = { schema: StandardSchema; dataText: string; output: unknown; runs: { left: number } }
/** `changes` has the paths of the schema's issues. Without any, it has the differences from the first output. */
export type Run = { readonly isValid: boolean; readonly changes: ReadonlyMap<string, unknown> }

export const isValid = (run: Run): boolean => run.isValid
export const isSame = (run: Run): boolean => run.isValid && run.changes.size === 0

/** Runs the schema on the data, edited at these places. The data is invalid if it throws, or no runs are left. */
export async function run(trial: Trial, places: readonly Place[] = [], edit: Edit = remove): Promise<Run> {
  try {
    if (--trial.runs.left < 0) throw new RangeError('too many runs')
    const result = await trial.schema['~standard'].validate(edited(trial.dataText, places, edit))
    if (result.issues === undefined) return { isValid: true, changes: differences(trial.output, result.value) }
    return { isValid: false, changes: new Map(Array.from(result.issues, (issue) => [issuePath(issue), undefined])) }
  } catch {
    return { isValid: false, changes: new Map([['data', undefined]]) }
  }
}

/** The time seems constant within a millisecond. This blocks, because a user's test may have faked the timers. */
export function waitForTick(since: number): void {
  const cell = new Int32Array(new SharedArrayBuffer(4))
  for (let waits = 0; waits < 4 && systemClock.now() === since; waits++) Atomics.wait(cell, 0, 0, 0.25)
}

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
  if (scope === 'item' && open.length > MAX_SINGLE_ITEMS) {
    // The issues name no item. With values that the schema accepts, the output shows which items need theirs.
    const { rest: unused = [] } = Object.groupBy(open, blame(await run(trial, open, similar), scope))
    return unused.length > 0 && unused.length < open.length && test(await run(trial, unused, edit)) ? unused : []
  }
  const passed: Place[][] = []
  for (const part of Map.groupBy(open, (place) => (scope === 'item' ? place : place.column)).values())
    passed.push(await passing(trial, part, edit, test))
  return passed.flat()
}

function blame({ changes }: Run, scope: 'item' | 'path'): (place: Place) => 'blamed' | 'rest' {
  const changed = new Set([...changes.keys()].flatMap(pathsTo))
  const moved = new Set([...changes.values()].map((value) => (Array.isArray(value) ? value[0]?.[1]?.path : undefined)))
  return (place) => (changed.has(place[scope]) || moved.has(place.path) ? 'blamed' : 'rest')
}
