/* The rounds of events with hashed ids. `src/event/life.ts` reads their `life`. */

/** A higher round is a time in ms. */
export const MAX_COUNT = 1_000_000

/** The round in the ledger. `round` is a time, or a count of redrives: then it counts from `life`. */
export function roundFrom(life: number | undefined, round: number): number {
  return life !== undefined && round < MAX_COUNT ? life + round : round
}
