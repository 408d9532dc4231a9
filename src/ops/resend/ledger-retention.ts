import { sampleRetention } from '../../ledger/store/dynamo-reads.ts'
import { knownSince, retentionSince } from '../wiring/version-history.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

/**
 * Tells whether an event's ledger rows may have expired, given the time of its first delivery in epoch milliseconds.
 */
export type MayHaveExpired = (deliveredAt: number) => boolean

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
