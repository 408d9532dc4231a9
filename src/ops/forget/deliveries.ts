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
 * If a consumer has no ledger row for an event, the event is either still queued or was never meant for that consumer.
 * These functions conclude the latter only from stored evidence. Current routes are no proof, because they may have
 * changed since the event was sent.
 */

/** The deployed consumers and routes, plus `sent`: when and where the relay sent each event, keyed by event id. */
export type Deliveries = Wiring & { readonly sent: ReadonlyMap<string, Sent> }

/**
 * Reads where the relay sent the events. If IAM denies a read, that data is omitted. `forget` can then rule out fewer
 * queues, and warns about more.
 */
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
    // `sent` lists all destinations only if the relay wrote it before `forget` cleared the row. Afterward, the relay
    // can only copy the partial list in `accepted`. Within the same second the order is unknown, but a non-empty `sent`
    // on a row without `accepted` must have come first.
    const isWhole = mark !== undefined && mark.to.length > 0 && item['accepted'] === undefined
    const latest = (event?.row.forgotten ?? clock.now()) - (isWhole ? 0 : 1000)
    if (event && mark && mark.at <= latest) sent.set(event.id, mark)
  }
  return { ...wiring, sent }
}

/**
 * Whether the relay sent the event only to known queues other than this consumer's. An event bus or unknown destination
 * makes this false, because it could forward the event.
 */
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
 * Whether the event was sent only to other destinations, and nothing suggests that they forward it to this consumer. If
 * so, `forget` trusts that an empty queue does not contain the event, even though SQS message counts lag.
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

/**
 * Whether the handler or consumer `name` might subscribe to the event's type. Returns false only if the subscriptions
 * of its deployed versions are known, and none includes the type.
 */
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
 * Whether the consumer must have dropped the event by now. A consumer without a handler for the event deletes the
 * message and writes no ledger row, so this has to be inferred.
 *
 * Call this only if the queue has no visible messages. The event is then gone unless the function fails to start, or a
 * retry is blocking its group. `after` is when the message's first visibility timeout ends, in epoch milliseconds.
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
