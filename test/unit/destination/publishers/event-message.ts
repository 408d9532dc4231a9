import type { OutgoingMessage } from '../../../../src/destination/destinations.ts'
import { encodeBody } from '../../../../src/event/codec.ts'

export const TIME = '2027-01-15T08:00:00.000Z'

/** The message for an event with this data. Each `n` has its own id and group. */
export function eventMessage(data: unknown, headers: Record<string, string> = {}, n = 1): OutgoingMessage {
  const names = { source: 'shop', type: 'order.placed' }
  const event = { ...names, id: `e${n}`, key: 'k', group: `g${n}`, sequence: 1, time: TIME, headers }
  const body = encodeBody({ ...event, dataText: JSON.stringify(data) })
  return { ...names, deduplicationId: event.id, groupId: `shop/${event.group}`, body }
}
