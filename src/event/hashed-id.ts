import { type Event, sha256 } from './event.ts'

/*
 * The id of some stored events is a hash of their source and key, so a reused key repeats the id. Each such event also
 * carries its creation time, `life`. The ledger uses that time to tell the newer event from a duplicate of the older one.
 */

/**
 * Returns a hash of source and key. For an event in a group, `key` is the
 * group and the sequence number, separated by a space.
 */
export function hashedId(source: string, key: string): string {
  return sha256(`${source}/${key}`)
}

/**
 * For an event with a hashed id, moves the header `life` (its creation time) to the numeric property `life`.
 * Returns any other event unchanged.
 */
export function moveLifeHeader(event: Event): Event {
  if (event.headers['life'] === undefined) return event
  const { life = '', ...headers } = event.headers
  const isHashed = /^\d{1,15}$/.test(life) && event.id === hashedId(event.source, event.key ?? '')
  return isHashed ? { ...event, headers, life: Number(life) } : event
}

/**
 * A round below this value counts redrives, from 0 or from the round of a named replay. A higher one is a timestamp in
 * epoch milliseconds, such as the start of a replay.
 */
export const MAX_COUNT = 1_000_000

/**
 * Returns the number by which the ledger tells a new delivery from a duplicate (the round). Normally that is `round`
 * itself.
 *
 * Events with hashed ids can share an id, so they carry their creation time, `life`. For them, the
 * result is that time plus the redrive count, so that a newer event gets a higher number. A `round` that is already a
 * timestamp is returned unchanged.
 */
export function roundFrom(life: number | undefined, round: number): number {
  return life !== undefined && round < MAX_COUNT ? life + round : round
}
