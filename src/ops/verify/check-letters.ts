import { batchRead } from '../../aws/batch-read.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import { placeInHold } from '../../ledger/format/state.ts'
import type { OpenEntry } from '../../ledger/operations/list-open.ts'
import { itemKey, rowKey } from '../../table/row.ts'
import { queueName } from '../store/sqs-queues.ts'
import { ifAllowed } from '../unchecked.ts'
import { classifyUnfinished } from '../wiring/classify-unfinished.ts'
import { openHandlers } from '../wiring/handler-records.ts'
import { receiverOf } from '../wiring/namesakes.ts'
import { deniedText, type Recipient } from '../wiring/recipients.ts'
import { isProvenFinished } from './check-rows.ts'
import type { Loss, VerifyContext } from './context.ts'
import { type Delivery, deliveriesOf, relayedEventOf } from './deliveries.ts'
import { addUnaccounted, type VerifyTally } from './findings.ts'
import { batchReadRecords, createReader, isAccepted, type Reader } from './look-up.ts'

/**
 * Adds one item of the ledger's GSI to the totals of the `verify` run, and returns its event if it may be lost. It is
 * synchronous and never throws.
 */
type AddToTotals = (tally: VerifyTally) => readonly Loss[]

const NOTHING: AddToTotals = () => []

/**
 * Returns a check for events that were sent back to the queue from the ledger, but never arrived. These are redriven
 * dead letters, and events that were waiting behind a dead letter.
 *
 * The check starts from the ledger, because such an event's outbox row may have expired, and events from other sources
 * have none. It skips events that the scan of the outbox table will check.
 */
export function createLetterCheck(
  check: VerifyContext,
  ledger: LedgerTable,
): (entry: OpenEntry) => Promise<AddToTotals> {
  const sharing = check.recipients.all.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  let last: { readonly group: string; readonly reader: Reader } | undefined

  const lookUp = async (entry: OpenEntry, recipient: Recipient): Promise<AddToTotals> => {
    const { id, name, state, event } = entry
    const group = `${name} ${entry.groupHash}`
    if (last?.group !== group) last = { group, reader: createReader(recipient) }
    const hold = state === 'parked' ? placeInHold(entry.row)?.hold : undefined
    if (hold !== undefined && (await last.reader.head(hold))?.id !== id) return NOTHING

    const account = (await last.reader.account({ id })) ?? { handlerRecords: [] }
    const { handlerRecords } = account
    const open = openHandlers([], handlerRecords).filter(
      (one) => one.hasLetter && recipient.owns(one.name, { type: event?.type }),
    )
    const { status, handlers } = classifyUnfinished(open, recipient, check.times())
    // The GSI has one item per event and handler. To count the event only once, count it only for its first unfinished
    // handler.
    if (handlers[0] !== name) return NOTHING

    const scanned = await findScanned(check, recipient, entry)
    if (scanned?.status === 'young') return NOTHING
    const kept = scanned?.status === 'due' ? scanned.event : undefined
    const checker = scanned?.recipient ?? recipient
    if (kept) {
      const records = await batchReadRecords(checker, [kept])
      if (!isProvenFinished(checker, kept, records.get(kept), check.times())) return NOTHING
    }

    const isExcused =
      !check.wasLost?.(recipient, { id }) && (status === 'waiting' || (await check.isBehind(recipient, event)))
    const accepted = isAccepted(account, { id }, open)

    return (tally) => {
      const found = { id, consumer: recipient.name, handlers }
      if (kept === undefined) tally.checked += 1
      if (isExcused) tally.waiting += 1
      else if (accepted) tally.accepted += 1
      else addUnaccounted(tally, found)
      return accepted
        ? []
        : [{ found, isExcused, recipient, names: event, key: event?.key, handlerRecords, orderingKey: entry.groupHash }]
    }
  }

  return async (entry) => {
    const { name, state, queue } = entry
    const origin =
      sharing.find(({ queueUrls }) => queueUrls.some((url) => queueName(url) === queue)) ??
      sharing.find(({ names }) => names.some((one) => name.startsWith(`${one}/`)))
    const recipient = origin && receiverOf(sharing, origin, name, entry.event?.type)
    const isAtRest = state === 'done' || ((state === 'dead' || state === 'unknown') && entry.redrivenAt === undefined)
    if (recipient === undefined || recipient.unknown !== undefined || isAtRest) return NOTHING

    return (await ifAllowed(lookUp(entry, recipient), deniedText(recipient), check.unchecked)) ?? NOTHING
  }
}

/**
 * Checks whether the scan of the outbox table will also check this event for this consumer, so that the caller does not
 * count it twice. If so, returns the delivery that the scan will see.
 */
async function findScanned(
  check: VerifyContext,
  recipient: Recipient,
  { id, name, event: names }: OpenEntry,
): Promise<Delivery | undefined> {
  const { dynamo: client, outboxTable: tableName, clock } = check.system
  if (tableName === undefined || names === undefined) return undefined

  const { source, group, sequence, key = names.id ?? id } = names
  const place = rowKey(group === undefined || sequence === undefined ? { source, key } : { source, group, sequence })
  const [image] = await batchRead({ client, tableName, clock }, [itemKey(place)])
  if (image === undefined || !id.startsWith(relayedEventOf(image)?.id ?? id)) return undefined

  // An event from before a move was sent only to the handler's former consumer, so the scan checks it there.
  const event = relayedEventOf(image)
  const isFormer = (one?: Recipient): boolean =>
    one?.ledgerTable === recipient.ledgerTable && one.share !== undefined && one.owns(name, event)
  return deliveriesOf(image, check, check.times()).find(
    (one) => (one.recipient === recipient || isFormer(one.recipient)) && one.status !== 'unknown',
  )
}
