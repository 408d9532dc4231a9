import { MANIFEST_EVERY_MS, type Manifest } from '../../../ledger/manifests/dynamo-manifests.ts'
import { sampleRetention } from '../../../ledger/store/dynamo-reads.ts'
import { retentionSince } from '../../wiring/version-history.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'

/**
 * Tells whether an event's ledger rows may have expired, given the time of its first delivery in epoch milliseconds.
 */
export type MayHaveExpired = (deliveredAt: number) => boolean

/**
 * The latest time at which a consumer version may have run, in epoch milliseconds. A running consumer updates
 * `lastSeen` only once per `MANIFEST_EVERY_MS`, so it may have kept running for that long afterward.
 */
export const ranUntil = ({ lastSeen }: Manifest): number => lastSeen + MANIFEST_EVERY_MS

/**
 * When the consumer first recorded its list of handlers in the ledger, in epoch milliseconds. Infinity if it never has.
 */
export const knownSince = ({ manifests = [] }: WiredConsumer): number =>
  Math.min(...manifests.map(({ firstSeen }) => firstSeen))

/**
 * Returns a function that tells whether an event's ledger rows may have expired.
 *
 * Each consumer version records its retention period in the ledger (in its manifest). The function assumes the shortest
 * period of all versions that may have handled the event. For events from before the first recorded version, the period
 * is estimated from sampled ledger rows.
 *
 * Returns undefined if the ledger is empty. Rejects with AWS SDK errors.
 */
export async function readLedgerRetention(consumer: WiredConsumer): Promise<MayHaveExpired | undefined> {
  const { manifests = [], lastRun, ledger } = consumer
  const ofRows = await sampleRetention(ledger.client, ledger.tableName)
  if (lastRun === undefined && ofRows === undefined) return undefined

  const since = knownSince(consumer)
  return (at) => {
    const beforeManifests = at < since && ofRows !== undefined ? [ofRows] : []
    return at < ledger.clock.now() - Math.min(retentionSince({ manifests, lastRun }, at), ...beforeManifests)
  }
}
