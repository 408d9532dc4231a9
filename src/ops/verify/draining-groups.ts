import { isFifo } from '../../base/queue-urls.ts'
import type { RowImage } from '../../table/read-row.ts'
import { createEarlierCheck, type EarlierEvent, NO_FINDING } from '../resend/earlier-events.ts'
import { ifAllowed } from '../unchecked.ts'
import type { Recipient } from '../wiring/recipients.ts'
import type { VerifyContext } from './context.ts'
import { handledInOrderAt } from './count-rows.ts'
import { type RelayedEvent, relayedEventOf, wasSentBefore } from './deliveries.ts'
import { batchReadRecords } from './look-up.ts'

/** Tells whether an event of its group from before the period was handled so recently that it may only be queued. */
export type DrainCheck = (recipient: Recipient, event: RelayedEvent) => Promise<boolean>

/** The search ends at the first event that any handler has handled. */
const ANYONE = ['any']

/** Without a period, count-rows.ts learns this from the scan, which then sees the whole group. */
export function createDrainCheck(check: VerifyContext): DrainCheck {
  const { period } = check
  if (period === undefined || check.times().afterMs === 0) return async () => false

  const inspect = async (recipient: Recipient, images: readonly RowImage[]): Promise<readonly EarlierEvent[]> => {
    const events = images.map(relayedEventOf)
    const records = await batchReadRecords(
      recipient,
      events.filter((event) => event !== undefined),
    )
    const { now, afterMs } = check.times()

    return events.map((event) => {
      const at = event && handledInOrderAt(event, records.get(event) ?? [])
      if (!event || !at) return NO_FINDING
      return { isLeftBehind: wasSentBefore(event.sentAt, period.from) && now < at + afterMs, handledBy: ANYONE }
    })
  }

  const followsEarlier = createEarlierCheck(check.system)
  return async (recipient, { key }) => {
    const receiver = recipient.queueUrl
    if (!isFifo(receiver)) return false
    const search = followsEarlier({ key, receiver, handlers: ANYONE, inspect: (images) => inspect(recipient, images) })
    return (await ifAllowed(search, '', new Set())) === true
  }
}
