import { isFifo } from '../../base/options.ts'
import { formatSequence } from '../../event/event.ts'
import type { RowImage } from '../../table/read-row.ts'
import { isOrderedKey, type RowKey, rowNames } from '../../table/row.ts'
import { readGroupItems } from '../store/dynamo-outbox-rows.ts'
import { ifAllowed } from '../unchecked.ts'
import type { HandlerRecord } from '../wiring/classify-delivery.ts'
import type { Recipient } from '../wiring/recipients.ts'
import type { VerifyContext } from './context.ts'
import { type Delivery, type RelayedEvent, relayedEventOf } from './deliveries.ts'
import { batchReadRecords, type LastHandledEvent, lastHandled } from './look-up.ts'

type Row = { readonly image: RowImage; readonly key: RowKey; readonly deliveries: readonly Delivery[] }

/**
 * Finds the last event that a consumer has handled in each of these groups (outbox partitions). `rows` is the current
 * scan page, and `prefetched` contains the ledger records already read for it.
 */
type LookAhead = (
  recipient: Recipient,
  partitions: ReadonlySet<string>,
  rows: readonly Row[],
  prefetched: ReadonlyMap<RelayedEvent, readonly HandlerRecord[]>,
) => Promise<ReadonlyMap<string, LastHandledEvent | undefined>>

/** Rows are read with their payloads of up to 400 KB, and must fit into the verifier's memory. */
const ROWS_IN_READ = 100

/**
 * Creates the lookup for a group's last handled event. If a group extends beyond the current scan page, its remaining
 * rows are queried once, and the result is cached for the following pages.
 */
export function createLookAhead({ system }: VerifyContext): LookAhead {
  const rests = new Map<Recipient, { readonly pk: string; readonly last: LastHandledEvent | undefined }>()

  const readRest = async (recipient: Recipient, key: RowKey): Promise<LastHandledEvent | undefined> => {
    const names = rowNames(key)
    if (names === undefined || !('group' in names)) return undefined

    let last: LastHandledEvent | undefined
    for (let after: number | undefined = names.sequence; after !== undefined; ) {
      const images = await readGroupItems(system, names, { from: formatSequence(after + 1), limit: ROWS_IN_READ })
      last = lastHandled(recipient, await batchReadRecords(recipient, eventsOf(images)), last)
      after = images.length < ROWS_IN_READ ? undefined : Number(images.at(-1)?.['sk']?.S)
    }
    return last
  }

  return async (recipient, partitions, rows, prefetched) => {
    const own = rows.filter(({ key }) => partitions.has(key.pk) && isOrderedKey(key))
    if (own.length === 0 || !isFifo(recipient.queueUrl)) return new Map()

    const isYoung = (one: Delivery): boolean => one.recipient === recipient && one.status === 'young'
    const young = eventsOf(own.filter(({ deliveries }) => deliveries.some(isYoung)).map(({ image }) => image))
    const seen = Map.groupBy([...prefetched, ...(await batchReadRecords(recipient, young))], ([{ key }]) => key.pk)

    const end = rows.at(-1)?.key
    if (end !== undefined && partitions.has(end.pk) && rests.get(recipient)?.pk !== end.pk)
      rests.set(recipient, { pk: end.pk, last: await ifAllowed(readRest(recipient, end), '', new Set()) })

    const rest = rests.get(recipient)
    return new Map(
      Array.from(partitions, (pk) => [
        pk,
        lastHandled(recipient, seen.get(pk) ?? [], rest?.pk === pk ? rest.last : undefined),
      ]),
    )
  }
}

function eventsOf(images: readonly RowImage[]): readonly RelayedEvent[] {
  return images.flatMap((image) => relayedEventOf(image) ?? [])
}
