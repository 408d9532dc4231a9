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
 * What the sweeper found in its last whole run, when that ended (`at`), and its `packageVersion`. It is stored in the
 * outbox table, outside the index, and never expires.
 * @opaque
 */
export type Heartbeat = {
  /** When that run ended, in ms. */
  readonly at: number
  /** How many pending rows it saw, up to a limit. */
  readonly pending: number
  /** Age of the oldest of them, in ms. */
  readonly oldestPendingMs: number
  /** How many dead rows there were at the last count, up to a limit, and when that was (ms). */
  readonly dead?: number
  readonly deadCountedAt?: number
  /** How long its relay keeps a relayed row, in seconds. Older versions do not store it. */
  readonly keepSeconds?: number
  /** Names the stored routes of that run. Absent if it has not stored them, as in older versions. @hidden */
  readonly routesHash?: string
  /** The version of this package in that run. Absent before 0.2.0. */
  readonly packageVersion?: string
}

/**
 * Has no condition, because the last process that writes is also the last one that ran. The number of dead rows stays
 * until the next count.
 */
export function heartbeatUpdate(tableName: string, region: string, beat: Heartbeat): UpdateItemCommandInput {
  const { routesHash, packageVersion, ...numbers } = beat
  const set: Record<string, AttributeValue> = {}
  for (const [name, value] of Object.entries(omitUndefined(numbers))) set[name] = { N: String(value) }
  // After a rollback, an older sweeper renews `at` and leaves these attributes. Then their time no longer fits.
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
