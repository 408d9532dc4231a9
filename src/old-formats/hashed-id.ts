/* Round numbers for events with legacy hashed ids. `src/event/life.ts` reads their creation time, `life`. */

/** Round numbers below this value are redrive counts. Higher ones are timestamps in epoch milliseconds. */
export const MAX_COUNT = 1_000_000

/**
 * Returns the round number to use in the ledger. For an event with a legacy hashed id, a redrive count is added to the
 * event's creation time (`life`). A `round` that is already a timestamp is returned unchanged.
 */
export function roundFrom(life: number | undefined, round: number): number {
  return life !== undefined && round < MAX_COUNT ? life + round : round
}
