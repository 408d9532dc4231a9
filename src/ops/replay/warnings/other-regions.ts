import { pluralize } from '../../../base/words.ts'
import { destinationHash, queueHash } from '../../../table/sent.ts'
import type { DeliveredRow } from '../../store/row-event.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import type { Relays } from './read-relays.ts'

/**
 * Whether the relay of another Region of a global table has sent the event. That is normally the Region that wrote it.
 * After a failover it is not, so the row's destinations decide if they belong to only one side.
 */
export function wasSentElsewhere(row: DeliveredRow, { region, all }: Relays, { queueUrls }: WiredConsumer): boolean {
  if (region === undefined) return false

  const sentTo = row.sent?.to ?? []
  // The relay hashes a URL without a Region, such as a local one, with the row's. With several relays, that is ambiguous.
  const queueRegion = all.length > 1 ? region : (row.region ?? region)
  if (queueUrls.some((url) => sentTo.includes(queueHash(url, queueRegion)))) return false

  const senders = all.filter(({ routes = [] }) =>
    routes.some(({ to }) => to.some((one) => sentTo.includes(destinationHash(one, row.region)))),
  )
  const mayBeHere = senders.some((one) => one.region === region)
  const mayBeElsewhere = senders.some((one) => one.region !== region)
  return mayBeHere === mayBeElsewhere ? (row.region ?? region) !== region : mayBeElsewhere
}

export function otherRegionWarning(events: number, isNamed: boolean): string {
  const how = isNamed ? 'replay them in that Region' : "select this Region's events with --source or --group"
  return `This replay includes ${pluralize(events, 'event')} that another Region has sent. Each Region has its own ledger, so an event that was handled there runs again here. To leave such events out, ${how}.`
}
