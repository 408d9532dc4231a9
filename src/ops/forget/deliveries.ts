import { batchRead } from '../../aws/batch-read.ts'
import { keyOf } from '../../table/read-row.ts'
import { itemKey, keyText } from '../../table/row.ts'
import { queueHash, readSent, type SentRecord } from '../../table/sent.ts'
import type { FoundEvent } from '../find/find-event.ts'
import { openEntries } from '../store/open-lists.ts'
import type { CheckedSystem } from '../system.ts'
import type { Unchecked } from '../unchecked.ts'
import { handlersOf, hasHandler, typesIn } from '../wiring/handler-names.ts'
import { directRoutes } from '../wiring/unrouted.ts'
import { readWiring, type WiredConsumer, type Wiring } from '../wiring/wiring.ts'

/*
 * Helps `forget` decide whether an event's data may still be in a consumer's queue. If the consumer has no ledger row
 * for the event, the event is either still queued, or was never meant for that consumer. These functions look for
 * stored evidence of the second case. The current routes are no proof, because they may have changed since the event
 * was sent.
 */

/** The deployed consumers and routes, plus `sent`: when and where the relay sent each event, keyed by event id. */
export type Deliveries = Wiring & { readonly sent: ReadonlyMap<string, SentRecord> }

/** Reads which destinations the relay sent the events to. */
export async function readDeliveries(system: CheckedSystem, events: readonly FoundEvent[]): Promise<Deliveries> {
  const { dynamo: client, outboxTable: tableName = '', clock } = system
  const relayed = events.flatMap(({ id, row }) => (row?.summary.state === 'relayed' ? [{ id, row: row.summary }] : []))
  const byKey = new Map(relayed.map((event) => [keyText(event.row), event]))
  const keys = Array.from(byKey.values(), ({ row }) => itemKey(row))
  const [wiring, items] = await Promise.all([
    readWiring(system, new Set()),
    batchRead({ client, tableName, clock }, keys, { ConsistentRead: true }),
  ])

  const sent = new Map<string, SentRecord>()
  for (const item of items) {
    const event = byKey.get(keyText(keyOf(item) ?? { pk: '', sk: '' }))
    const mark = readSent(item)
    // Trust the row's list of destinations (`sent`) only if the relay wrote it before `forget` erased the row. After
    // that, the relay can only copy the partial list in `accepted`. The timestamp of `sent` has whole seconds, so the
    // order can be unclear. In that case, a non-empty `sent` on a row without `accepted` must have come first.
    const isWhole = mark !== undefined && mark.to.length > 0 && item['accepted'] === undefined
    const latest = (event?.row.forgotten ?? clock.now()) - (isWhole ? 0 : 1000)
    if (event && mark && mark.at <= latest) sent.set(event.id, mark)
  }

  return { ...wiring, sent }
}

/**
 * Whether the relay's record proves that this consumer did not get the event: every destination is a known queue, and
 * none is this consumer's. Returns false if a destination is an event bus or is unknown, because it could forward the
 * event.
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
 * Whether this consumer probably never got the event: the relay sent it only to other destinations, and nothing
 * suggests that they forward it here. SQS message counts lag, so `forget` normally warns about a recent event even if
 * the queue looks empty. It leaves out that warning if this returns true.
 */
export function wasNotMeantFor(
  { routes, sent }: Deliveries,
  consumer: WiredConsumer,
  { id, row }: FoundEvent,
): boolean {
  const { queueUrls, manifests } = consumer
  const to = sent.get(id)?.to
  if (to === undefined || manifests === undefined) return false
  if (queueUrls.some((url) => to.includes(queueHash(url, row?.summary.region)))) return false

  const isDirect = routes && directRoutes(consumer, routes).length > 0
  if (manifests.length === 0) return isDirect ?? true
  return !manifests.some(({ name }) => maySubscribe(consumer, name, { row }))
}

/**
 * Whether the handler or consumer `name` might subscribe to the event's type. Returns false only if the subscriptions
 * of all its deployed versions are known, and none includes that type.
 */
export function maySubscribe(
  { manifests = [], nextVersion, hasUnknownTypes }: WiredConsumer,
  name: string,
  { row }: Pick<FoundEvent, 'row'>,
): boolean {
  const type = row?.summary.type
  if (hasUnknownTypes) return true

  const versions = [...manifests, ...(nextVersion ? [nextVersion] : [])].filter((one) => hasHandler(one, name))
  if (type === undefined || versions.length === 0) return true
  return versions.some((one) => typesIn(one, name)?.includes(type) ?? true)
}

/**
 * Whether the consumer must have deleted the event's message by now, because it has no handler for the type. That
 * leaves no ledger row, so it is inferred from two facts: the consumer has run at some time later than `after`, and no
 * retry is blocking the event's group. `after` is when the message's first visibility timeout ends, in epoch
 * milliseconds.
 *
 * Call this only if the queue has no visible messages. Otherwise the event could still be in the backlog.
 */
export async function wasDropped(consumer: WiredConsumer, event: FoundEvent, after: number): Promise<boolean> {
  const { manifests = [], ledger } = consumer
  if (!manifests.some(({ lastSeen }) => lastSeen > after)) return false
  if (manifests.some(({ name }) => maySubscribe(consumer, name, event))) return false

  const { source = '', group } = event.row?.summary ?? {}
  if (group === undefined) return true

  const unchecked: Unchecked = new Set()
  for (const handler of handlersOf(consumer)) {
    const first = await openEntries(ledger, { list: 'retrying', handler, group: { source, group } }, unchecked).next()
    if (!first.done) return false
  }
  return unchecked.size === 0
}
