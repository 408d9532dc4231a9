import { DescribeTableCommand } from '@aws-sdk/client-dynamodb'
import { KEEP_RELAYED_SECONDS } from '../../table/row.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import { knownSince } from './ledger-retention.ts'
import type { ReplayOptions } from './replay-options.ts'
import { readKeepSeconds } from './stale-start.ts'

/**
 * TTL may have deleted outbox rows older than `at` (epoch milliseconds). `hidesEvents` is true if the replay could miss
 * events because of that.
 */
export type TtlHorizon = { readonly at: number; readonly hidesEvents: boolean }

/**
 * Finds the time before which TTL may have deleted outbox rows. `hidesEvents` is true if the replay starts before that
 * time, and the system already existed then.
 */
export async function readHorizon(
  system: CheckedSystem,
  consumer: WiredConsumer,
  { from = 0 }: ReplayOptions,
): Promise<TtlHorizon> {
  const { dynamo, outboxTable: TableName, clock } = system
  const keepSeconds = (await ifAllowed(readKeepSeconds(system), 'keep', new Set())) ?? KEEP_RELAYED_SECONDS
  const at = clock.now() - keepSeconds * 1000
  if (from >= at) return { at, hidesEvents: false }
  if (knownSince(consumer) < at) return { at, hidesEvents: true }
  // The consumer's first recorded run is recent, which suggests that there are no expired events for it. But it may
  // have been deployed earlier and failed to start. So also check when the outbox table was created.
  const described = await ifAllowed(dynamo.send(new DescribeTableCommand({ TableName })), 'its age', new Set())
  return { at, hidesEvents: described === undefined || Number(described.Table?.CreationDateTime) < at }
}
