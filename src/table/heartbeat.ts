import type { AttributeValue, UpdateItemCommandInput } from '@aws-sdk/client-dynamodb'
import { asUpdate } from '../aws/update.ts'
import { storableText } from '../base/errors.ts'
import { omitUndefined } from '../base/members.ts'
import { numberOf, type RowImage, textOf } from './read-row.ts'
import { itemKey, type RowKey } from './row.ts'

/**
 * Partition key of the sweeper's heartbeat. Its sort key is the Region. Keys of events begin with `K#` or `G#`, so they
 * cannot collide.
 */
export const HEARTBEAT_PK = 'H#sweeper'

/** The age at which a heartbeat is late. The sweeper runs every minute, so it has then missed three runs. */
export const SWEEPER_LATE_MS = 180_000

/**
 * The summary of the last complete sweep: what it found, when it finished (`at`), and the sweeper's `packageVersion`.
 * It is stored as an item in the outbox table. That item is not in the GSI `pending`, and never expires.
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
   * The number of dead letters in the outbox when the sweeper last counted them. It can be too low, because the sweeper
   * reads at most 1 MB of each index shard. `deadCountedAt` is the time of that count, in epoch milliseconds.
   */
  readonly dead?: number
  readonly deadCountedAt?: number
  /** The configured retention of relayed rows, in seconds. Missing in some stored heartbeats. */
  readonly keepSeconds?: number
  /**
   * Set once the retention has been raised. Rows that were relayed until `formerKeepUntil`, in epoch milliseconds, may
   * stay only `formerKeepSeconds`.
   * @hidden
   */
  readonly formerKeepSeconds?: number
  /** @hidden */
  readonly formerKeepUntil?: number
  /**
   * The hash under which the sweeper stored its routes. Missing if the routes were not stored.
   * @hidden
   */
  readonly routesHash?: string
  /** The version of this package that the sweeper was running. Missing in some stored heartbeats. */
  readonly packageVersion?: string
  /**
   * Up to four destinations that the sweep could not send to. Missing if there were none.
   * @hidden
   */
  readonly failing?: readonly { readonly destination: string; readonly code: string }[]
}

/** These limits keep the item within one write unit. A code has at most 40 characters. */
const MAX_FAILING = 4
const MAX_NAME_BYTES = 140

const TEXTS = ['routes', 'package', 'failing'] as const

/** A destination's name as the heartbeat stores it: on one line, and truncated if it is very long. */
export function nameInHeartbeat(destination: string): string {
  return storableText(destination, MAX_NAME_BYTES)
}

function failingText(failing: Heartbeat['failing'] = []): string | undefined {
  const lines = failing.slice(0, MAX_FAILING).map(({ destination, code }) => `${code}=${nameInHeartbeat(destination)}`)
  return lines.join('\n') || undefined
}

function readFailing(text: string | undefined): Heartbeat['failing'] {
  if (text === undefined) return undefined
  return Array.from(text.matchAll(/^(.*?)=(.*)$/gm), ([, code = '', destination = '']) => ({ destination, code }))
}

/**
 * Builds the update of the sweeper's heartbeat item. It needs no condition: a sweep writes the item when it finishes,
 * so the last write always describes the most recently finished sweep. If `beat` has no count of dead rows or no
 * former retention, the previous values are kept.
 */
export function heartbeatUpdate(tableName: string, region: string, beat: Heartbeat): UpdateItemCommandInput {
  const { routesHash, packageVersion, failing, ...numbers } = beat
  const set: Record<string, AttributeValue> = {}
  for (const [name, value] of Object.entries(omitUndefined(numbers))) set[name] = { N: String(value) }

  const texts = { routes: routesHash, package: packageVersion, failing: failingText(failing) }
  for (const [name, text] of Object.entries(omitUndefined(texts))) set[name] = { S: text }
  const remove = TEXTS.filter((name) => texts[name] === undefined)

  return asUpdate(tableName, itemKey(heartbeatKey(region)), { set, remove })
}

/** The retention of a sweeper whose heartbeat does not record one. */
const UNRECORDED_KEEP_SECONDS = 7 * 86_400

export function keepSecondsOf({ keepSeconds = UNRECORDED_KEEP_SECONDS }: Heartbeat): number {
  return keepSeconds
}

export function heartbeatKey(region: string): RowKey {
  return { pk: HEARTBEAT_PK, sk: region }
}

/** Reads the sweeper's heartbeat. Undefined if there is none, or if the row is not from this package. */
export function readHeartbeat(item: RowImage | undefined): Heartbeat | undefined {
  const at = numberOf(item?.['at'])
  if (item === undefined || at === undefined) return undefined

  // Some stored heartbeats have texts of the form `<at> <value>`. Their other texts are left from an earlier sweep.
  const prefix = TEXTS.some((name) => /^\d+ /.test(textOf(item[name]) ?? '')) ? `${at} ` : ''
  const ofThisRun = (name: (typeof TEXTS)[number]): string | undefined => {
    const text = textOf(item[name])
    return text?.startsWith(prefix) ? text.slice(prefix.length) : undefined
  }

  return {
    at,
    pending: numberOf(item['pending']) ?? 0,
    oldestPendingMs: numberOf(item['oldestPendingMs']) ?? 0,
    ...omitUndefined({
      dead: numberOf(item['dead']),
      deadCountedAt: numberOf(item['deadCountedAt']),
      keepSeconds: numberOf(item['keepSeconds']),
      formerKeepSeconds: numberOf(item['formerKeepSeconds']),
      formerKeepUntil: numberOf(item['formerKeepUntil']),
      routesHash: ofThisRun('routes'),
      packageVersion: ofThisRun('package'),
      failing: readFailing(ofThisRun('failing')),
    }),
  }
}
