import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { KEEP_RELAYED_SECONDS } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { knownSince } from './ledger-retention.ts'
import type { ReplayOptions } from './replay-options.ts'
import { readKeepSeconds } from './stale-start.ts'

/** How far back the outbox table is complete. Rows older than `at` (epoch milliseconds) may have expired. */
export type Horizon = { readonly at: number; readonly hidesEvents: boolean }

/**
 * Finds how far back the outbox table is complete. `hidesEvents` is true if the replay starts before that time, and the
 * system is old enough for rows to have expired.
 */
export async function readHorizon(
  system: CheckedSystem,
  consumer: WiredConsumer,
  { from = 0 }: ReplayOptions,
): Promise<Horizon> {
  const { dynamo, outboxTable: TableName, clock } = system
  const keepSeconds = (await ifAllowed(readKeepSeconds(system), 'keep', new Set())) ?? KEEP_RELAYED_SECONDS
  const at = clock.now() - keepSeconds * 1000
  if (from >= at) return { at, hidesEvents: false }
  if (knownSince(consumer) < at) return { at, hidesEvents: true }
  // Also check the table's age. The system can be older than the consumer's first manifest, because a consumer that
  // fails to start writes none.
  const described = await ifAllowed(dynamo.send(new DescribeTableCommand({ TableName })), 'its age', new Set())
  return { at, hidesEvents: described === undefined || Number(described.Table?.CreationDateTime) < at }
}
