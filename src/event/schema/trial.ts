import { systemClock } from '../../base/clock.ts'
import { issuePath } from '../define-event.ts'
import type { StandardSchema } from '../standard-schema.ts'
import { differences } from './compare.ts'
import { type Edit, edited, remove } from './edits.ts'
import type { Place } from './places.ts'

/** Data to run a schema on, and the output of its first run. All trials of one event share `runs`. */
export type Trial = { schema: StandardSchema; dataText: string; output: unknown; runs: { left: number } }
/** `changes` has the paths of the schema's issues. Without any, it has the differences from the first output. */
export type Run = {
  readonly isValid: boolean
  readonly changes: ReadonlyMap<string, unknown>
  readonly output?: unknown
}

export const isValid = (run: Run): boolean => run.isValid
export const isSame = (run: Run): boolean => run.isValid && run.changes.size === 0

/** Runs the schema on the data, edited at these places. The data is invalid if it throws, or no runs are left. */
export async function run(trial: Trial, places: readonly Place[] = [], edit: Edit = remove): Promise<Run> {
  try {
    if (--trial.runs.left < 0) throw new RangeError('too many runs')
    const result = await trial.schema['~standard'].validate(edited(trial.dataText, places, edit))
    if (result.issues === undefined)
      return { isValid: true, changes: differences(trial.output, result.value), output: result.value }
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
