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

/** An event's `deliverAt` in epoch milliseconds, even if that has passed. */
export function timeOf({ event: { deliverAt } }: Draft): number | undefined {
  return deliverAt === undefined ? undefined : Date.parse(deliverAt)
}

/** STORED FORMAT. It ignores what differs between two runs of a correct handler: id, time, headers and generated defaults. */
export function digestOf(draft: Draft): string {
  const { event, dataText, keptText = dataText } = draft
  const { source, type, group = null, timer = null } = event
  const content = [source, type, group, timer, timeOf(draft) ?? null]
  return hash('sha256', canonicalJson([...content, JSON.parse(keptText)]), 'base64url').slice(0, LENGTH)
}

/** Drafts an event that is not being written, to compare it with earlier ones. Returns undefined if it is invalid. */
export async function draftToCompare(event: NewEvent, now: number): Promise<Draft | undefined> {
  // Headers are not compared, and those that a handler has copied may be invalid on a new event.
  const drafting = draftEvents([{ ...event, headers: {} }], { traceparent: undefined, newId: () => '', now })
  return (await drafting.catch(() => undefined))?.drafts[0]
}
