import { hash } from 'node:crypto'
import type { NewEvent } from '../event/event.ts'
import { canonicalJson } from '../event/json.ts'
import { type Draft, draftEvents } from './call.ts'

/*
 * Only its content identifies an event without a key. A handler's ledger row keeps a *digest* of that content, so that a
 * replay can tell whether it would write the same event.
 */

/** 48 bits, because a digest is compared only with the few others of its row. */
const LENGTH = 8

/** STORED FORMAT. It ignores what differs between two runs of a correct handler: id, time, headers and generated defaults. */
export function digestOf({ event, dataText, keptText = dataText }: Draft): string {
  const { source, type, group = null, timer = null, deliverAt } = event
  const content = [source, type, group, timer, deliverAt === undefined ? null : Date.parse(deliverAt)]
  return hash('sha256', canonicalJson([...content, JSON.parse(keptText)]), 'base64url').slice(0, LENGTH)
}

/** Returns the digest of an event that is not being written, or undefined if the event is invalid. */
export async function digestOfNew(event: NewEvent, now: number): Promise<string | undefined> {
  const drafted = await draftEvents([event], { traceparent: undefined, newId: () => '', now }).catch(() => undefined)
  return drafted?.drafts.map(digestOf)[0]
}
