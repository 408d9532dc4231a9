/**
 * Random tests try the same plans in each run, so that a failure comes from the change at hand. `npm test` tries one in 50,
 * `test:all` all. To try ten times as many, and other ones: `MODEL_RUNS=10 MODEL_SEED=7 npx vitest run test/model`.
 */
const { MODEL_RUNS = '0.02', MODEL_SEED = '1' } = process.env

export type Runs = { readonly numRuns: number; readonly seed: number }

/** How many plans a property tries, at least one, and which. */
export function runs(numRuns: number): Runs {
  return { numRuns: Math.ceil(numRuns * Number(MODEL_RUNS)), seed: Number(MODEL_SEED) }
}

/** The seeds that a scenario is played with: `count` with `MODEL_RUNS=1`, and at least one. */
export function seeds(count: number): readonly number[] {
  const { numRuns, seed } = runs(count)
  return Array.from({ length: numRuns }, (_, n) => seed + n)
}

/** Whether this run tries all plans, sweeps and volumes, as CI does. */
export const TRIES_ALL: boolean = Number(MODEL_RUNS) >= 1

/** A volume of a test: `all` with `MODEL_RUNS=1`, and otherwise `fewer`. */
export const volume = (all: number, fewer: number): number => (TRIES_ALL ? all : fewer)

/** A sweep over all requests takes every so many. */
export const SWEEP_STEP: number = TRIES_ALL ? 1 : 7

/** The steps or variants of a sweep that this run tries: all, or one in `step`. At least one. */
export function sweep<Step>(steps: readonly Step[], step: number = SWEEP_STEP): Step[] {
  const every = TRIES_ALL ? 1 : Math.min(steps.length, step)
  return steps.filter((_, n) => n % every === Number(MODEL_SEED) % every)
}
