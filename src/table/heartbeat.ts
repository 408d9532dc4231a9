import type { AttributeValue, UpdateItemCommandInput } from '@aws-sdk/client-dynamodb'
import { asUpdate } from '../aws/update.ts'
import { omitUndefined } from '../base/options.ts'
import { numberOf, type RowImage, textOf } from './read-row.ts'
import { itemKey, type RowKey } from './row.ts'

/**
 * Partition key of the sweeper's heartbeat. Its sort key is the Region. Keys of events begin with `K#` or `G#`, so they
 * cannot collide.
 */
export const HEARTBEAT_PK = 'H#sweeper'

/**
 * The summary of the sweeper's last complete run: what it found, when it finished (`at`), and its `packageVersion`.
 * This item is stored in the outbox table, is not in the index, and never expires.
 * @opaque
 */
export type Heartbeat = {
  /** When the sweep finished, in epoch milliseconds. */
  readonly at: number
  /** The number of pending rows that the sweep found. It counts at most 500 in each index shard. */
  readonly pending: number
  /** The age of the oldest pending row, in milliseconds. */
  readonly oldestPendingMs: number
  /**
   * The number of dead letters in the outbox at the last count, which reads at most 1 MB of each index shard.
   * `deadCountedAt` is the time of that count, in epoch milliseconds.
   */
  readonly dead?: number
  readonly deadCountedAt?: number
  /** The configured retention of relayed rows, in seconds. Missing if an older release wrote the heartbeat. */
  readonly keepSeconds?: number
  /**
   * The hash under which the sweeper stored its routes. Missing if the routes were not stored, as in older releases.
   * @hidden
   */
  readonly routesHash?: string
  /** The version of this package that the sweeper was running. Missing before 0.2.0. */
  readonly packageVersion?: string
}

/**
 * Builds the update of the heartbeat item. It is unconditional, because the last sweep to write is also the last one to
 * finish. If `beat` has no count of dead rows, the previous count is kept.
 */
export function heartbeatUpdate(tableName: string, region: string, beat: Heartbeat): UpdateItemCommandInput {
  const { routesHash, packageVersion, ...numbers } = beat
  const set: Record<string, AttributeValue> = {}
  for (const [name, value] of Object.entries(omitUndefined(numbers))) set[name] = { N: String(value) }
  // Store the routes hash and package version as `<at> <value>`. After a rollback, an older sweeper updates `at` but
  // leaves these two attributes behind. Readers then see that the timestamps differ, and ignore the stale values.
  for (const [name, text] of Object.entries(omitUndefined({ routes: routesHash, package: packageVersion })))
    set[name] = { S: `${beat.at} ${text}` }
  return asUpdate(tableName, itemKey(heartbeatKey(region)), { set })
}

export function heartbeatKey(region: string): RowKey {
  return { pk: HEARTBEAT_PK, sk: region }
}

/** Reads the sweeper's heartbeat. Undefined if there is none, or if the row is not from this package. */
export function readHeartbeat(item: RowImage | undefined): Heartbeat | undefined {
  const at = numberOf(item?.['at'])
  if (item === undefined || at === undefined) return undefined
  const ofThisRun = (name: string): string | undefined => {
    const [time, text] = textOf(item[name])?.split(' ') ?? []
    return Number(time) === at ? text : undefined
  }
  return {
    at,
    pending: numberOf(item['pending']) ?? 0,
    oldestPendingMs: numberOf(item['oldestPendingMs']) ?? 0,
    ...omitUndefined({
      dead: numberOf(item['dead']),
      deadCountedAt: numberOf(item['deadCountedAt']),
      keepSeconds: numberOf(item['keepSeconds']),
      routesHash: ofThisRun('routes'),
      packageVersion: ofThisRun('package'),
    }),
  }
}
