import { isFifo } from '../../base/queue-urls.ts'
import type { RowImage } from '../../table/read-row.ts'
import { isOrderedKey, type RowKey } from '../../table/row.ts'
import type { HandlerRecord } from '../wiring/handler-records.ts'
import type { Recipient } from '../wiring/recipients.ts'
import type { VerifyContext } from './context.ts'
import { type Delivery, type RelayedEvent, relayedEventOf } from './deliveries.ts'
import { batchReadRecords, type LastHandledEvent, lastHandled } from './look-up.ts'
import { beginSearch, continueSearch, type GroupSearch, isSearchOf } from './search-group.ts'

type Row = { readonly image: RowImage; readonly key: RowKey; readonly deliveries: readonly Delivery[] }

/**
 * Finds the last event that a consumer has handled in each of these groups (outbox partitions). `rows` is the current
 * scan page, and `prefetched` contains the ledger records already read for it. Returns undefined if the verifier's
 * deadline has interrupted the search.
 */
type LookAhead = (
  recipient: Recipient,
  partitions: ReadonlySet<string>,
  rows: readonly Row[],
  prefetched: ReadonlyMap<RelayedEvent, readonly HandlerRecord[]>,
) => Promise<ReadonlyMap<string, LastHandledEvent | undefined> | undefined>

/** Each consumer's latest search, by its ledger table and queue URL. */
export type GroupSearches = Record<string, GroupSearch>

/**
 * Creates the lookup for a group's last handled event. If a group extends beyond the current scan page, its remaining
 * rows are searched once. `searches` keeps the position and the result for the following pages and invocations.
 */
export function createLookAhead(check: VerifyContext, searches: GroupSearches): LookAhead {
  const unreadable = new Set<GroupSearch>()

  return async (recipient, partitions, rows, prefetched) => {
    const own = rows.filter(({ key }) => partitions.has(key.pk) && isOrderedKey(key))
    if (own.length === 0 || !isFifo(recipient.queueUrl)) return new Map()

    const isYoung = (one: Delivery): boolean => one.recipient === recipient && one.status === 'young'
    const young = eventsOf(own.filter(({ deliveries }) => deliveries.some(isYoung)).map(({ image }) => image))
    const seen = Map.groupBy([...prefetched, ...(await batchReadRecords(recipient, young))], ([{ key }]) => key.pk)

    const consumer = `${recipient.ledgerTable} ${recipient.queueUrl}`
    const end = rows.at(-1)?.key
    if (end !== undefined && partitions.has(end.pk)) {
      const stored = searches[consumer]
      const search = isSearchOf(stored, end.pk) ? stored : beginSearch(end.pk, check.times().now)
      searches[consumer] = search

      const status = unreadable.has(search) ? 'unreadable' : await continueSearch(check, recipient, search, end)
      if (status === 'out-of-time') return undefined
      if (status === 'unreadable') unreadable.add(search)
    }

    const rest = searches[consumer]
    return new Map(
      Array.from(partitions, (pk) => [
        pk,
        lastHandled(recipient, seen.get(pk) ?? [], isSearchOf(rest, pk) ? rest.last : undefined),
      ]),
    )
  }
}

function eventsOf(images: readonly RowImage[]): readonly RelayedEvent[] {
  return images.flatMap((image) => relayedEventOf(image) ?? [])
}
