import { omitUndefined } from '../../base/options.ts'
import { type Event, uniqueId } from '../../event/event.ts'
import { keyOf, numberOf, type RowImage, textOf, textsOf } from '../../table/read-row.ts'
import { type RowKey, rowNames, rowState } from '../../table/row.ts'
import { readSent } from '../../table/sent.ts'
import { deliveredRow, eventIn, firstDelivery, isDiscarded } from '../store/row-event.ts'
import type { CheckedSystem } from '../system.ts'
import type { Identity, SentEvent, Times } from '../wiring/classify-delivery.ts'
import type { Recipient, Recipients } from '../wiring/recipients.ts'
import { type UnknownReason, whyUnknown } from '../wiring/recipients.ts'

/** An event of the outbox table, without its data. */
export type KeptEvent = SentEvent &
  Pick<Event, 'source' | 'group' | 'sequence' | 'life'> & {
    /** Its id in the ledger. */
    readonly id: string
    /** The id that it has itself. Only that of a foreign event differs. */
    readonly ownId: string
    readonly key: RowKey
    /** When the relay marked its row, in ms since 1970. */
    readonly sentAt: number
    /** Its row was dead, so the relay has sent it after later ones of its group. */
    readonly wasRedriven: boolean
  }

/** One event to one destination. */
export type Delivery =
  | { readonly status: 'unknown'; readonly why: UnknownReason; readonly recipient?: Recipient }
  | { readonly status: 'young'; readonly recipient: Recipient }
  | { readonly status: 'due'; readonly recipient: Recipient; readonly event: KeptEvent }

/** The outbox and the consumers that one run looks at. */
export type Scope = {
  readonly system: CheckedSystem
  readonly recipients: Recipients
  /** Whether the verifier has stored this loss. Then nothing excuses it, and it is looked up at any age. */
  readonly wasLost?: (recipient: Recipient, event: Identity) => boolean
}

const NOT_RECORDED: Delivery = { status: 'unknown', why: 'not-recorded' }

/** The deliveries of an item of the outbox table. It has none if it is no event, was not sent, or is forgotten. */
export function deliveriesOf(
  image: RowImage,
  { system: { workerSources = [] }, recipients, wasLost }: Scope,
  { now, afterMs }: Times,
): readonly Delivery[] {
  const key = keyOf(image)
  const { body, forgotten, shard, canceled, accepted, origin, region } = image
  if (key === undefined || key.pk.startsWith('H#') || body === undefined || forgotten !== undefined) return []
  const sent = readSent(image)
  if (sent === undefined) {
    const state = rowState(textOf(shard), canceled)
    if (state === 'worker' || origin !== undefined || workerSources.includes(rowNames(key)?.source ?? '')) return []
    return state === 'relayed' && !isDiscarded(image) ? [NOT_RECORDED] : [...textsOf(accepted)].map(() => NOT_RECORDED)
  }
  const found = sent.to.map((hash) => recipients.of(hash, textOf(region)))
  const others = found.filter((some) => some.length === 0)
  const own = [...new Set(found.flat())]
  const isYoung = now - sent.at < afterMs
  const event = own.length === 0 || (isYoung && wasLost === undefined) ? undefined : keptEvent(image)
  return [
    ...others.map((): Delivery => ({ status: 'unknown', why: 'other-destination' })),
    ...own.map((recipient): Delivery => {
      if (isYoung && !(event && wasLost?.(recipient, event))) return { status: 'young', recipient }
      if (event === undefined) return { status: 'unknown', why: recipient.unknown ?? 'decoded', recipient }
      const why = recipient.unknown ?? whyUnknown(event, recipient, now)
      return why === undefined ? { status: 'due', recipient, event } : { status: 'unknown', why, recipient }
    }),
  ]
}

/** Undefined for a row that was not sent, is forgotten, or has no event in a format of this package. */
export function keptEvent(image: RowImage): KeptEvent | undefined {
  const key = keyOf(image)
  const row = deliveredRow(image, { withDiscarded: true })
  const event = typeof row === 'string' ? undefined : eventIn(row.body)
  if (key === undefined || typeof row === 'string' || event === undefined) return undefined
  const { source, type, group, sequence, life } = event
  return {
    id: uniqueId(event),
    ownId: event.id,
    key,
    source,
    type,
    first: firstDelivery(row),
    sentAt: readSent(image)?.at ?? 0,
    wasRedriven: (numberOf(image['redrives']) ?? 0) > 0,
    expires: (numberOf(image['expires']) ?? Number.POSITIVE_INFINITY) * 1000,
    ...omitUndefined({ group, sequence, life }),
  }
}
