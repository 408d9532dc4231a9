import { paginateScan } from '@aws-sdk/lib-dynamodb'
import { decodeBody } from '../../event/codec.ts'
import type { Event } from '../../event/event.ts'
import { SHOP_TABLE, type Shop } from './shop.ts'

type Item = Readonly<Record<string, unknown>>
type StoredEvent = { readonly event: Event; readonly created: number; readonly relayed: boolean }

/** The contents of the outbox, shop and ledger tables at the end of the demo. */
export type FinalState = Awaited<ReturnType<typeof readFinalState>>

export async function readFinalState({ aws: { outboxTable, ledgerTable }, documentClient: client, realTimeOf }: Shop) {
  const scan = async (TableName: string): Promise<Item[]> => {
    const items: Item[] = []
    for await (const { Items = [] } of paginateScan({ client }, { TableName, ConsistentRead: true }))
      items.push(...Items)
    return items
  }

  const events = (await scan(outboxTable)).flatMap((row): StoredEvent[] => {
    const decoded = decodeBody(String(row['body']))
    // Leave out the `order.unpaid` timers, which cancel unpaid orders. The audit checks those timers separately, by
    // counting the order items that have a `canceled` attribute.
    if (!decoded.ok || decoded.event.type === 'order.unpaid') return []
    return [{ event: decoded.event, created: realTimeOf(Number(row['created'])), relayed: row['shard'] === undefined }]
  })

  return { events, shop: await scan(SHOP_TABLE), ledger: await scan(ledgerTable) }
}

/** Counts the events and timers that have taken effect so far. */
export async function countEffects({ documentClient: client }: Shop): Promise<number> {
  const pages = paginateScan(
    { client },
    {
      TableName: SHOP_TABLE,
      Select: 'COUNT',
      FilterExpression: 'attribute_exists(#at) OR attribute_exists(canceled)',
      ExpressionAttributeNames: { '#at': 'at' },
    },
  )

  let effects = 0
  for await (const { Count = 0 } of pages) effects += Count
  return effects
}

/** Counts the dead letters in the ledger. */
export function countDead({ ledger }: FinalState): number {
  return ledger.filter(({ status }) => status === 'dead').length
}

/** Counts the lost, duplicated and out-of-order events from the table contents. `stocked` is the initial stock. */
export function audit({ events, shop, ledger }: FinalState, stocked: number) {
  const items = (prefix: string) => shop.filter(({ pk }) => String(pk).startsWith(`${prefix}#`))
  const byOrder = (prefix: string) => new Map(items(prefix).map((item) => [item['orderId'], item]))
  const reservations = byOrder('RESERVATION')
  const mails = byOrder('MAIL')
  const shipments = byOrder('SHIPMENT')

  const effectOf = ({ event: { type, data } }: StoredEvent): Item | undefined => {
    const effects = { 'order.placed': reservations, 'order.confirmation-requested': mails }[type] ?? shipments
    return effects.get((data as { orderId?: unknown }).orderId)
  }
  const handledAt = (stored: StoredEvent): number => Number(effectOf(stored)?.['at'])
  const sum = (effects: Iterable<Item>, key: string): number =>
    [...effects].reduce((total, item) => total + Number(item[key]), 0)

  const redriven = new Set(
    ledger.filter(({ status, round }) => status === 'done' && Number(round) > 0).map(({ pk }) => pk),
  )

  const handled = events.filter(effectOf)
  const atOnce = handled.filter(({ event }) => !redriven.has(event.id))
  const latencies = atOnce.map((stored) => handledAt(stored) - stored.created).sort((a, b) => a - b)
  const latency = (share: number): number => Math.round(latencies[Math.floor(latencies.length * share)] ?? 0)

  const reserved = [...reservations.values()].filter(({ outcome }) => outcome === 'reserved').length
  const orders = items('ORDER').length
  const having = (mark: string) => items('ORDER').filter((order) => order[mark] !== undefined).length

  return {
    orders,
    handled: reservations.size,
    paid: having('paid'),
    canceled: having('canceled'),
    events: events.length,
    delivered: handled.filter(({ relayed }) => relayed).length,
    // Expect three events per order: two written together with the order, plus `stock.reserved` or `stock.rejected`.
    lost: events.length - handled.length + Math.max(0, 3 * orders - events.length),
    doubled:
      sum(shipments.values(), 'times') -
      shipments.size +
      Math.abs(stocked - sum(items('STOCK'), 'available') - reserved),
    outOfOrder: countOutOfOrder(atOnce, handledAt),
    redriven: redriven.size,
    duplicatesSuppressed: sum(mails.values(), 'asked') - mails.size,
    latencyP50Ms: latency(0.5),
    latencyP99Ms: latency(0.99),
  }
}

/** Counts the events that were handled before their predecessor in the group. */
function countOutOfOrder(handled: readonly StoredEvent[], handledAt: (stored: StoredEvent) => number): number {
  const ordered = handled.filter(({ event }) => event.group !== undefined)
  const groups = [...Map.groupBy(ordered, ({ event }) => event.group).values()]
  return groups
    .map((group) => group.toSorted((a, b) => (a.event.sequence ?? 0) - (b.event.sequence ?? 0)).map(handledAt))
    .reduce((sum, times) => sum + times.filter((at, n) => at < (times[n - 1] ?? 0)).length, 0)
}
