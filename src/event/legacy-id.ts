import { type Event, sha256 } from './event.ts'

/*
 * Supports events from this package's first release, whose id is a hash of their source and key. Two
 * such events have the same id if a key is reused. So each also carries its creation time, `life`. The ledger uses that
 * time to tell the newer event from a duplicate of the older one.
 */

/**
 * Returns the legacy event id of the first release: a hash of source and key. For an event in a group, `key` is the
 * group and the sequence number, separated by a space.
 */
export function hashedId(source: string, key: string): string {
  return sha256(`${source}/${key}`)
}

/**
 * For a legacy event with a hashed id, moves the header `life` (its creation time) to the numeric property `life`.
 * Returns any other event unchanged.
 */
export function moveLifeHeader(event: Event): Event {
  if (event.headers['life'] === undefined) return event
  const { life = '', ...headers } = event.headers
  const isHashed = /^\d{1,15}$/.test(life) && event.id === hashedId(event.source, event.key ?? '')
  return isHashed ? { ...event, headers, life: Number(life) } : event
}
