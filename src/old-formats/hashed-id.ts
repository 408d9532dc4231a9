/*
 * Calculates the round for events from this package's first release. Their id is a hash of source and key, so a reused
 * key repeats the id. Only the creation time (`life`) distinguishes such events.
 */

/**
 * A round below this value counts redrives, from 0 or from the round of a named replay. A higher one is a timestamp in
 * epoch milliseconds, such as the start of a replay.
 */
export const MAX_COUNT = 1_000_000

/**
 * Returns the number by which the ledger tells a new delivery from a duplicate (the round). Normally that is `round`
 * itself.
 *
 * Events from this package's first release can share an id, so they carry their creation time, `life`. For them, the
 * result is that time plus the redrive count, so that a newer event gets a higher number. A `round` that is already a
 * timestamp is returned unchanged.
 */
export function roundFrom(life: number | undefined, round: number): number {
  return life !== undefined && round < MAX_COUNT ? life + round : round
}
