import { forEachConcurrently } from '../../base/pool.ts'
import { isFifo } from '../../base/queue-urls.ts'
import { groupHash } from '../../ledger/format/open-index.ts'
import { isDone, stateOf } from '../../ledger/format/state.ts'
import { keyOf, type RowImage } from '../../table/read-row.ts'
import { isOrderedKey, type RowKey } from '../../table/row.ts'
import { isDenied } from '../unchecked.ts'
import { classifyDelivery, type DeliveryVerdict } from '../wiring/classify-delivery.ts'
import type { AgeThreshold, QueuePosition } from '../wiring/classify-unfinished.ts'
import { type HandlerRecord, isSameEvent, lastChange } from '../wiring/handler-records.ts'
import { deniedText, type Recipient } from '../wiring/recipients.ts'
import { handlerRecordsOf, type Loss, type VerifyContext } from './context.ts'
import { type Delivery, deliveriesOf, type RelayedEvent } from './deliveries.ts'
import { addNote, addUnaccounted, addUnknown, type VerifyTally } from './findings.ts'
import { renameNote } from './format-findings.ts'
import { createLookAhead, type GroupSearches } from './look-ahead.ts'
import {
  batchReadRecords,
  CONCURRENT_READS,
  createReader,
  type EventRecords,
  isAccepted,
  isOvertaken,
  type LastHandledEvent,
  type Reader,
} from './look-up.ts'

/**
 * What `verify` remembers about the earlier events of the FIFO group that it is scanning. It needs this because an
 * unfinished event is not lost if it is merely queued behind an earlier one. Consumers are identified by queue URL.
 */
export type GroupScanState = {
  pk: string
  /** The queues in which an earlier event of this group is still waiting, and so blocks the later events. */
  blocked: string[]
  /**
   * For each queue, when an earlier event of this group last ran, in epoch milliseconds. Absent in checkpoints from
   * older releases.
   */
  moved?: Record<string, number>
  /** For each queue, when an earlier event of this group was last handled, excluding redrives and replays. */
  handled?: Record<string, number>
  /** Always empty. It is kept so that an older release can resume from this checkpoint after a rollback. */
  owing: never[]
}

export const newGroupScanState = (pk: string): GroupScanState => ({
  pk,
  blocked: [],
  moved: {},
  handled: {},
  owing: [],
})

type DueDelivery = Extract<Delivery, { readonly status: 'due' }>
type DeliveryEvidence = EventRecords & Pick<QueuePosition, 'isBehind' | 'isOvertaken'>
type LookupResult = DeliveryEvidence | 'forgotten' | 'denied'

/**
 * Adds one page of scanned outbox rows to the totals of the `verify` run, and returns the page's possibly lost events
 * in order. It is synchronous and never throws, so a page is never partially counted.
 */
type AddToTotals = (tally: VerifyTally, scanState: GroupScanState) => readonly Loss[]

/**
 * Returns a function that checks one scan page of the outbox table against the ledgers. Pass the pages in scan order.
 * It returns undefined if the verifier's deadline has interrupted it. That page must then be checked again.
 */
export function createRowCheck(
  check: VerifyContext,
  searches: GroupSearches = {},
): (images: readonly RowImage[]) => Promise<AddToTotals | undefined> {
  const lookAhead = createLookAhead(check, searches)
  return async (images) => {
    const times = check.times()
    const rows = images.map((image) => ({
      image,
      key: keyOf(image) ?? { pk: '', sk: '' },
      deliveries: deliveriesOf(image, check, times),
    }))
    const due = rows.flatMap(({ deliveries }) => deliveries.filter((one) => one.status === 'due'))

    const looked = new Map<Delivery, LookupResult>()
    for (const [recipient, own] of Map.groupBy(due, (one) => one.recipient)) {
      const reader = createReader(recipient)
      const prefetched = await batchReadRecords(
        recipient,
        own.map(({ event }) => event),
      )
      const open = own.filter(({ event }) => !isProvenFinished(recipient, event, prefetched.get(event), times))
      for (const delivery of own) looked.set(delivery, { handlerRecords: prefetched.get(delivery.event) ?? [] })

      // `verify` concludes that an unfinished event is lost if a later event of its FIFO group was handled. So read the
      // later events first. In the opposite order, we could see event 1 as unfinished, both events could then run, and
      // we would see event 2 as handled and wrongly report event 1.
      const handled = await lookAhead(recipient, new Set(open.map(({ event }) => event.key.pk)), rows, prefetched)
      if (handled === undefined) return undefined

      await forEachConcurrently(open, CONCURRENT_READS, async (delivery) => {
        const last = handled.get(delivery.event.key.pk)
        looked.set(delivery, await lookUpConsistently(check, reader, delivery, times, last))
      })
    }

    return (tally, scanState) =>
      rows.flatMap(({ key, deliveries }) => {
        if (scanState.pk !== key.pk) Object.assign(scanState, newGroupScanState(key.pk))
        return deliveries.flatMap((one) => count({ check, times, tally, scanState, key }, one, looked.get(one)) ?? [])
      })
  }
}

/**
 * Whether the cheap batch read ({@link batchReadRecords}) already proves that all handlers have finished an event. If
 * not, the caller needs a strongly consistent query. The batch read covers only the handlers that the consumer has
 * recorded in its ledger.
 */
export function isProvenFinished(
  recipient: Recipient,
  event: RelayedEvent,
  handlerRecords: readonly HandlerRecord[] | undefined,
  times: AgeThreshold,
): boolean {
  if (!handlerRecords?.every(({ row }) => row !== undefined && isDone(row) && isSameEvent(event, row))) return false
  // The batch read fetched only the rows of handlers that the consumer has recorded. Ledger rows without a `version`
  // may come from an older release that recorded none, so there may be other, unfinished handlers.
  if (handlerRecords.length > 0 && handlerRecords.every(({ row }) => row?.version === undefined)) return false
  return ['finished', 'ignored'].includes(classifyDelivery(event, handlerRecords, recipient, times).status)
}

async function lookUpConsistently(
  check: VerifyContext,
  reader: Reader,
  { recipient, event }: DueDelivery,
  times: AgeThreshold,
  last: LastHandledEvent | undefined,
): Promise<LookupResult> {
  try {
    const account = await reader.account(event)
    if (account === undefined) return 'forgotten'

    const evidence = { ...account, isOvertaken: isOvertaken(event, account, last) }
    if (evidence.isOvertaken) return evidence
    const { status } = classifyDelivery(event, account.handlerRecords, recipient, { ...times, since: event.sentAt })
    return status === 'unaccounted' ? { ...evidence, isBehind: await check.isBehind(recipient, event, last) } : evidence
  } catch (error) {
    if (!isDenied(error)) throw error
    check.unchecked.add(deniedText(recipient))
    return 'denied'
  }
}

type CountContext = {
  readonly check: VerifyContext
  readonly times: AgeThreshold
  readonly tally: VerifyTally
  readonly scanState: GroupScanState
  readonly key: RowKey
}

function count(counting: CountContext, delivery: Delivery, looked: LookupResult | undefined): Loss | undefined {
  const { tally } = counting
  if (looked === 'forgotten') return undefined
  if (delivery.recipient !== undefined) tally.checked += 1
  if (delivery.status === 'unknown') addUnknown(tally, delivery.why)
  else if (delivery.status === 'young') {
    tally.waiting += 1
    tally.young = (tally.young ?? 0) + 1
  } else if (looked === undefined || looked === 'denied') addUnknown(tally, 'denied')
  else return countSeen(counting, delivery.recipient, delivery.event, looked)
  return undefined
}

function countSeen(
  counting: CountContext,
  recipient: Recipient,
  event: RelayedEvent,
  evidence: DeliveryEvidence,
): Loss | undefined {
  const { check, tally, key } = counting
  const {
    status,
    handlers,
    skipped = [],
    renamed = [],
    renames = [],
    lacksManifest,
  } = classifyInGroup(counting, recipient, event, evidence)
  for (const name of skipped) if (!renamed.includes(name)) tally.skipped[name] = (tally.skipped[name] ?? 0) + 1

  const isOwed = status === 'waiting' || status === 'unaccounted'
  const isExcused = status === 'waiting' && !check.wasLost?.(recipient, event)
  const accepted = isOwed && isAccepted(evidence, event, handlerRecordsOf(handlers, evidence.handlerRecords))
  if (accepted && !isExcused) {
    tally.accepted += 1
    return undefined
  }

  for (const rename of renames) addNote(tally, renameNote(rename))
  if (lacksManifest) check.unchecked.add(withoutManifest(recipient))
  if (status === 'ignored') addUnknown(tally, 'ignored')
  if (isExcused) tally.waiting += 1
  if (!isOwed || accepted) return undefined

  const found = { id: event.id, consumer: recipient.name, handlers }
  if (!isExcused) addUnaccounted(tally, found)
  const { source, group } = event
  const orderingKey = group === undefined ? key.pk : groupHash({ source, group })
  return {
    found,
    isExcused,
    recipient,
    event,
    names: event,
    key: event.eventKey,
    handlerRecords: evidence.handlerRecords,
    orderingKey,
  }
}

/** Classifies an event, and records in `scanState` whether it delays the later events of its FIFO group. */
function classifyInGroup(
  { times, scanState, key }: CountContext,
  recipient: Recipient,
  event: RelayedEvent,
  evidence: DeliveryEvidence,
): DeliveryVerdict {
  const { queueUrl } = recipient
  const moved = scanState.moved?.[queueUrl] ?? 0
  const handled = scanState.handled?.[queueUrl] ?? 0
  // If an earlier event of the group was handled recently, the group is still draining, so treat this event as queued
  // and not as lost. Under a rate limit that can take days, and the queued events have no ledger rows to show that they
  // are waiting.
  const isMoving = times.now < handled + times.afterMs
  const verdict = classifyDelivery(event, evidence.handlerRecords, recipient, {
    ...times,
    since: Math.max(event.sentAt, moved),
    isBehind: evidence.isBehind === true || isMoving || scanState.blocked.includes(queueUrl),
    isOvertaken: evidence.isOvertaken === true,
  })
  if (!isOrderedKey(key) || !isFifo(queueUrl)) return verdict

  if (verdict.blocks && !scanState.blocked.includes(queueUrl)) scanState.blocked.push(queueUrl)
  scanState.moved = { ...scanState.moved, [queueUrl]: Math.max(moved, lastChange(evidence.handlerRecords)) }
  const own = evidence.handlerRecords.filter(
    ({ row }) => stateOf(row) === 'handled' && (row?.round ?? 0) <= (event.life ?? 0),
  )
  scanState.handled = { ...scanState.handled, [queueUrl]: Math.max(handled, lastChange(own)) }
  return verdict
}

/** The verifier stores and logs this text, so a log filter may depend on its wording. */
function withoutManifest({ name, lastRun }: Recipient): string {
  return lastRun === undefined
    ? `which handlers of ${name} should get its events: it has never stored its handlers. It has not run yet, has an older version of this package, or may not write to its ledger`
    : `which handlers of ${name} should get some of its events: the version that took them has not stored its handlers`
}
