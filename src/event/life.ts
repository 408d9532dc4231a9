import { type Event, sha256 } from './event.ts'

/*
 * Supports legacy events whose id is a hash of their source and key (commit cf28da9). Reusing a key produces the same
 * id. To tell such events apart, each also carries its creation time, `life`, which is the starting value of its
 * redrive round in the ledger.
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
export function withLife(event: Event): Event {
  if (event.headers['life'] === undefined) return event
  const { life = '', ...headers } = event.headers
  const isHashed = /^\d{1,15}$/.test(life) && event.id === hashedId(event.source, event.key ?? '')
  return isHashed ? { ...event, headers, life: Number(life) } : event
}
