import { batchRead } from '../../aws/batch-read.ts'
import { keyOf } from '../../table/read-row.ts'
import { itemKey, keyText } from '../../table/row.ts'
import { isSameQueue, queueHash, readSent, type Sent } from '../../table/sent.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { openEntries } from '../store/open-lists.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed, type Unchecked } from '../unchecked.ts'
import { handlersOf, hasHandler, typesIn } from '../wiring/handler-names.ts'
import { readWiring, type WiredConsumer, type Wiring } from '../wiring/wiring.ts'

/*
 * A consumer that has no ledger row of an event may still have it in its queue, or may never have needed it. These
 * functions say "never" only on a record. Today's routes are none: they may have changed since the event was sent.
 */

/** The wiring, and where the relay has sent each of the events, by its id. */
export type Deliveries = Wiring & { readonly sent: ReadonlyMap<string, Sent> }

/** What may not be read is left out. Then `forget` names more queues. */
export async function readDeliveries(system: CheckedSystem, events: readonly FoundEvent[]): Promise<Deliveries> {
  const { dynamo: client, outboxTable: tableName = '', clock } = system
  const relayed = events.flatMap(({ id, row }) => (row?.summary.state === 'relayed' ? [{ id, row: row.summary }] : []))
  const byKey = new Map(relayed.map((event) => [keyText(event.row), event]))
  const keys = Array.from(byKey.values(), ({ row }) => itemKey(row))
  const [wiring, items = []] = await Promise.all([
    readWiring(system, new Set()),
    ifAllowed(batchRead({ client, tableName, clock }, keys, { ConsistentRead: true }), 'sent', new Set()),
  ])
  const sent = new Map<string, Sent>()
  for (const item of items) {
    const event = byKey.get(keyText(keyOf(item) ?? { pk: '', sk: '' }))
    const mark = readSent(item)
    // The mark of a row that was forgotten first may lack destinations to which a relay had sent it before. It has
    // only those in `accepted`. So in the second in which both happened, a mark with others is whole.
    const isWhole = mark !== undefined && mark.to.length > 0 && item['accepted'] === undefined
    const latest = (event?.row.forgotten ?? clock.now()) - (isWhole ? 0 : 1000)
    if (event && mark && mark.at <= latest) sent.set(event.id, mark)
  }
  return { ...wiring, sent }
}

/** Whether the relay has sent the event only to other queues. A bus or an unknown destination may pass it on. */
export function wentElsewhere(deliveries: Deliveries, consumer: WiredConsumer, { id, row }: FoundEvent): boolean {
  const { consumers, routes = [], sent } = deliveries
  const hashesOf = (urls: readonly string[]): string[] => urls.map((url) => queueHash(url, row?.summary.region))
  const own = hashesOf(consumer.queueUrls)
  const queues = hashesOf([
    ...consumers.flatMap(({ queueUrls }) => queueUrls),
    ...routes.flatMap(({ to }) => to.flatMap(({ queueUrl }) => queueUrl ?? [])),
  ])
  return sent.get(id)?.to.every((hash) => queues.includes(hash) && !own.includes(hash)) ?? false
}

/**
 * Whether a queue that seems empty is spared the doubt about SQS's late counts: the relay has sent the event only to
 * other destinations, and nothing says that one of them passes it on to this consumer.
 */
export function wasNotMeantFor(
  { routes, sent }: Deliveries,
  consumer: WiredConsumer,
  { id, row }: FoundEvent,
): boolean {
  const { queueUrl, queueUrls, manifests } = consumer
  const to = sent.get(id)?.to
  if (to === undefined || manifests === undefined) return false
  if (queueUrls.some((url) => to.includes(queueHash(url, row?.summary.region)))) return false
  const isDirect = routes?.some((route) => route.to.some((one) => one.queueUrl && isSameQueue(one.queueUrl, queueUrl)))
  if (manifests.length === 0) return isDirect ?? true
  return !manifests.some(({ name }) => mayTake(consumer, name, { row }))
}

/** False only if no declared or recorded version of a handler, or of a consumer, takes the type of the event. */
export function mayTake(
  { manifests = [], declared, hasUnknownTypes }: WiredConsumer,
  name: string,
  { row }: Pick<FoundEvent, 'row'>,
): boolean {
  const type = row?.summary.type
  if (hasUnknownTypes) return true
  const versions = [...manifests, ...(declared ? [declared] : [])].filter((one) => hasHandler(one, name))
  return (
    type === undefined || versions.length === 0 || versions.some((one) => typesIn(one, name)?.includes(type) ?? true)
  )
}

/**
 * Whether the consumer has dropped an event for which it has no handler, if it got it at all. That leaves no row. Ask
 * only if no message waits in its queue. Then the event can only be there if the function does not start, or behind a
 * retry in its group. `after`: from when a message that was received must have come back, in ms since 1970.
 */
export async function wasDropped(consumer: WiredConsumer, event: FoundEvent, after: number): Promise<boolean> {
  const { manifests = [], ledger } = consumer
  if (!manifests.some(({ lastSeen }) => lastSeen > after)) return false
  if (manifests.some(({ name }) => mayTake(consumer, name, event))) return false
  const { source = '', group } = event.row?.summary ?? {}
  if (group === undefined) return true
  const unchecked: Unchecked = new Set()
  for (const handler of handlersOf(consumer)) {
    const first = await openEntries(ledger, { list: 'retrying', handler, group: { source, group } }, unchecked).next()
    if (!first.done) return false
  }
  return unchecked.size === 0
}
