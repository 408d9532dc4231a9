import { type Event, sha256 } from './event.ts'

/*
 * Events with hashed ids, as commit cf28da9 writes them. A key that is used again has the same id. So such an event also
 * has a `life`, the time when it was written, and its rounds begin there.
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
