import { batchRead } from '../../aws/batch-read.ts'
import type { LedgerTable } from '../../ledger/items.ts'
import type { EventNames } from '../../ledger/ledger-row.ts'
import type { OpenEntry } from '../../ledger/list-open.ts'
import { placeInHold } from '../../ledger/state.ts'
import { itemKey, rowKey } from '../../table/row.ts'
import { createOrderCheck } from '../letters/overtaken.ts'
import { storedLetter } from '../letters/stored-letters.ts'
import { queueName } from '../store/sqs-queues.ts'
import { ifAllowed } from '../unchecked.ts'
import { judgeOpen, openHandlers } from '../wiring/judge.ts'
import { deniedText, type Recipient } from '../wiring/recipients.ts'
import { type Check, type Loss, tracesOf } from './check.ts'
import { settleAtAGlance } from './check-rows.ts'
import { deliveriesOf, type KeptEvent } from './deliveries.ts'
import { addOvertaken, addUnaccounted, type Tally } from './findings.ts'
import { createReader, isAccepted, type Reader } from './look-up.ts'

/** Counts one entry of the index, and returns its loss. It never waits or throws. */
type Count = (tally: Tally) => readonly Loss[]

const NOTHING: Count = () => []

/**
 * Checks the letters of a ledger for a message that should have come. A letter outlives its outbox row, and that of a
 * foreign event never had one. So this finds what the scan of the outbox table cannot, and leaves the rest to it.
 */
export function createLetterCheck(check: Check, ledger: LedgerTable): (entry: OpenEntry) => Promise<Count> {
  const sharing = check.recipients.all.filter(({ ledgerTable }) => ledgerTable === ledger.tableName)
  const checkOrder = createOrderCheck(check.system, [])
  let last: { readonly group: string; readonly reader: Reader } | undefined

  const lookUp = async (entry: OpenEntry, recipient: Recipient): Promise<Count> => {
    const { id, name, state, event } = entry
    const group = `${name} ${entry.groupHash}`
    if (last?.group !== group) last = { group, reader: createReader(recipient) }
    const hold = state === 'parked' ? placeInHold(entry.row)?.hold : undefined
    if (hold !== undefined && (await last.reader.head(hold))?.id !== id) return NOTHING

    const traces = (await last.reader.traces({ id })) ?? []
    const open = openHandlers([], traces).filter(({ hasLetter }) => hasLetter)
    const { status, handlers } = judgeOpen(open, recipient, check.times())
    // The index has an entry for each handler. The first one stands for the delivery.
    if (status !== 'unaccounted' || handlers[0] !== name) return NOTHING
    const kept = await findScanned(check, recipient, id, event)
    const isLeftToScan = kept !== undefined && (await settleAtAGlance(recipient, [kept], check.times())).size === 0
    if (isLeftToScan || (await check.isBehind(recipient, event))) return NOTHING

    const accepted = await isAccepted(recipient, { id }, open)
    const [{ handling } = {}] = tracesOf([name], traces)
    const letter = handling && storedLetter(check.system, handling)
    const isOvertaken = !accepted && letter !== undefined && (await checkOrder(letter.item, letter)) === 'yes'
    return (tally) => {
      const found = { id, consumer: recipient.name, handlers }
      if (kept === undefined) tally.checked += 1
      if (accepted) tally.accepted += 1
      else addUnaccounted(tally, found)
      if (isOvertaken && event?.group !== undefined)
        addOvertaken(tally, { consumer: recipient.name, source: event.source, group: event.group, handlers })
      return accepted ? [] : [{ found, recipient, traces, lane: entry.groupHash }]
    }
  }

  return async (entry) => {
    const { name, state, queue } = entry
    const recipient =
      sharing.find(({ queueUrls }) => queueUrls.some((url) => queueName(url) === queue)) ??
      sharing.find(({ names }) => names.some((one) => name.startsWith(`${one}/`)))
    const isAtRest = state === 'done' || ((state === 'dead' || state === 'unknown') && entry.redrivenAt === undefined)
    if (recipient === undefined || recipient.unknown !== undefined || isAtRest) return NOTHING
    return (await ifAllowed(lookUp(entry, recipient), deniedText(recipient), check.unchecked)) ?? NOTHING
  }
}

/** The event, if the scan of the outbox table is going to count its delivery. */
async function findScanned(
  check: Check,
  recipient: Recipient,
  id: string,
  names?: EventNames,
): Promise<KeptEvent | undefined> {
  const { dynamo: client, outboxTable: tableName, clock } = check.system
  if (tableName === undefined || names === undefined) return undefined
  const { source, group, sequence, key = names.id ?? id } = names
  const place = rowKey(group === undefined || sequence === undefined ? { source, key } : { source, group, sequence })
  const [image] = await batchRead({ client, tableName, clock }, [itemKey(place)])
  const deliveries = image === undefined ? [] : deliveriesOf(image, check.system, check.recipients, check.times())
  const due = deliveries.filter((one) => one.status === 'due')
  return due.find((one) => one.recipient === recipient && id.startsWith(one.event.id))?.event
}
