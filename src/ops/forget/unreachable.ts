import { destinationHash } from '../../table/sent.ts'
import type { FoundEvent } from '../find/find-event.ts'
import type { Recipients } from '../wiring/recipients.ts'
import { type Deliveries, wasNotMeantFor, wentElsewhere } from './deliveries.ts'

/** An event that was sent to another program's queue, a bus, a topic or a custom destination. */
export type UnreachableEvent = {
  readonly id: string
  /** The names of those destinations. A name is undefined if the stored routes do not include the destination. */
  readonly destinations: readonly (string | undefined)[]
  /** Whether a known consumer may get the event too, directly or through one of those destinations. */
  readonly mayReachConsumer: boolean
}

/** Finds the events that went to destinations without a known ledger, where `forget` cannot stop or erase them. */
export function findUnreachable(recipients: Recipients, events: readonly FoundEvent[]): readonly UnreachableEvent[] {
  const sent = new Map(events.flatMap(({ id, row }) => (row?.sent === undefined ? [] : [[id, row.sent] as const])))
  const deliveries: Deliveries = { ...recipients, consumers: recipients.all, sent }

  return events.flatMap((event) => {
    const destinations = foreignDestinations(recipients, event)
    if (destinations.length === 0) return []

    const mayReachConsumer = recipients.all.some((consumer) => {
      // A consumer that has never run may be behind any topic, even if it also has a route of its own.
      const hasRun = consumer.manifests.length > 0
      return !wentElsewhere(deliveries, consumer, event) && !(hasRun && wasNotMeantFor(deliveries, consumer, event))
    })
    return [{ id: event.id, destinations, mayReachConsumer }]
  })
}

function foreignDestinations({ routes = [], of }: Recipients, { row }: FoundEvent): UnreachableEvent['destinations'] {
  if (row === undefined) return []
  const { state, origin, region, accepted } = row.summary
  // In a row for workers, `accepted` lists handlers.
  if (state === 'worker' || origin !== undefined) return []

  const routed = routes.flatMap(({ to }) => to).map((one) => ({ ...one, hash: destinationHash(one, region) }))
  const isForeign = (hash: string): boolean =>
    of(hash, region).length === 0 && !routed.some((one) => one.hash === hash && one.forwardsTo !== undefined)
  if (row.sent !== undefined)
    return row.sent.to.filter(isForeign).map((hash) => routed.find((one) => one.hash === hash)?.name)
  // Until all destinations have the event, the row lists by name those that have accepted it.
  return routed.filter(({ name, hash }) => accepted.includes(name) && isForeign(hash)).map(({ name }) => name)
}
