import { MANIFEST_EVERY_MS, type Manifest } from '../../ledger/dynamo-manifests.ts'
import { sampleRetention } from '../../ledger/dynamo-reads.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'

/** Whether the ledger may have forgotten an event that was first delivered at this time, in ms since 1970. */
export type MayHaveExpired = (deliveredAt: number) => boolean

/** Until when a version may have run, in ms since 1970. */
export const ranUntil = ({ lastSeen }: Manifest): number => lastSeen + MANIFEST_EVERY_MS

/** When the consumer stored its first manifest, in ms since 1970. Infinity if it has none. */
export const knownSince = ({ manifests = [] }: WiredConsumer): number =>
  Math.min(...manifests.map(({ firstSeen }) => firstSeen))

/**
 * The shortest retention of the versions that may have handled an event counts. For the time before the first manifest,
 * only the rows can tell. Undefined if the ledger has neither manifests nor rows. Rejects with errors of the AWS SDK.
 */
export async function readLedgerRetention(consumer: WiredConsumer): Promise<MayHaveExpired | undefined> {
  const { manifests = [], current, ledger } = consumer
  const ofRows = await sampleRetention(ledger.client, ledger.tableName)
  if (current === undefined && ofRows === undefined) return undefined
  const since = knownSince(consumer)
  return (at) => {
    const keeps = manifests.filter((one) => one === current || ranUntil(one) >= at).map((one) => one.keepSeconds * 1000)
    if (at < since && ofRows !== undefined) keeps.push(ofRows)
    return at < ledger.clock.now() - Math.min(...keeps)
  }
}
