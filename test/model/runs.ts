/**
 * Random tests try the same plans in each run, so that a failure comes from the change at hand. A run tries all
 * plans, unless `MODEL_RUNS` gives a share of them, as `npm test` and the gate of `.ci/run` do.
 * `README.md` in this folder explains how to try more plans, or other ones.
 */
const MODEL_RUNS = process.env['MODEL_RUNS'] || '1'
const MODEL_SEED = process.env['MODEL_SEED'] || '1'

// With other values, a test would try nothing, and pass.
if (!(Number(MODEL_RUNS) > 0)) throw new Error('MODEL_RUNS must be a number above 0, such as 0.2 or 10.')
if (!/^\d+$/.test(MODEL_SEED)) throw new Error('MODEL_SEED must be a whole number, such as 7.')

export type Runs = { readonly numRuns: number; readonly seed: number }

/** How many plans a property tries, at least one, and which. */
export function runs(numRuns: number): Runs {
  return { numRuns: Math.ceil(numRuns * Number(MODEL_RUNS)), seed: Number(MODEL_SEED) }
}

/** The seeds that a scenario is played with: `count` in a full run, and at least one. */
export function seeds(count: number): readonly number[] {
  const { numRuns, seed } = runs(count)
  return Array.from({ length: numRuns }, (_, n) => seed + n)
}

/** Whether this run tries all plans, fault matrices and volumes, and not a sample. */
export const TRIES_ALL: boolean = Number(MODEL_RUNS) >= 1

/** A volume of a test: `all` in a full run, and `fewer` in a sample. */
export const volume = (all: number, fewer: number): number => (TRIES_ALL ? all : fewer)

/** A fault matrix fails each request of an operation in turn. A sample of it takes one request in this many. */
export const SAMPLE_STEP: number = TRIES_ALL ? 1 : 7

/** The steps or variants of a fault matrix that this run tries: all, or one in `step`. At least one. */
export function sampleOf<Step>(steps: readonly Step[], step: number = SAMPLE_STEP): Step[] {
  const every = TRIES_ALL ? 1 : Math.min(steps.length, step)
  return steps.filter((_, n) => n % every === Number(MODEL_SEED) % every)
}
