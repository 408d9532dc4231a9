import { queueHash } from '../../table/sent.ts'
import { type DeliveredRow, identityOf } from '../store/row-event.ts'
import { leadsTo, mayForward } from '../wiring/left-out.ts'
import { matchingRoutes } from '../wiring/unrouted.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { Relays } from './warnings/read-relays.ts'

/**
 * Whether an event is meant for the consumer: it was sent to its queue, or this Region's routes send it there today. A
 * route to a bus or topic counts, because subscriptions are not recorded. Also true if the routes are unknown.
 */
export function isRouted(row: DeliveredRow, consumer: WiredConsumer, { all, region }: Relays): boolean {
  const routes = all.filter((relay) => relay.region === (region ?? relay.region)).flatMap((relay) => relay.routes ?? [])
  const homes = [consumer, ...(consumer.namesakes ?? [])]
  if (routes.length === 0 || wasSentTo(row, consumer)) return true

  const matching = matchingRoutes({ source: row.source ?? '', type: identityOf(row).type }, routes)
  return matching.flatMap(({ to }) => to).some((one) => mayForward(one) || homes.some((home) => leadsTo(one, home)))
}

/** Whether the relay has sent an event straight to the queue of the consumer, or of a namesake. */
export function wasSentTo(row: DeliveredRow, consumer: WiredConsumer): boolean {
  return [consumer, ...(consumer.namesakes ?? [])].some(({ queueUrls }) =>
    queueUrls.some((url) => row.sent?.to.includes(queueHash(url, row.region))),
  )
}
