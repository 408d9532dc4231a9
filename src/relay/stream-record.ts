import type { ExpectedRow } from '../table/guard.ts'
import type { IndexEntry } from '../table/queries.ts'
import {
  type Attribute,
  keyOf,
  numberOf,
  type RowImage,
  type RowReading,
  readRow,
  storedIdOf,
  textOf,
} from '../table/read-row.ts'
import { GRACE_MS, isOrderedKey, type RowKey, rowState } from '../table/row.ts'

/**
 * A batch of a DynamoDB stream, as Lambda passes it on. The type `DynamoDBStreamEvent` of other packages fits too.
 * @opaque
 */
export type StreamEvent = { readonly Records: readonly StreamRecord[] }

export type StreamRecord = {
  /** Only in a message of the relay's own queues, which has nothing else. So `SQSEvent` fits too. */
  readonly body?: string | undefined
  readonly eventName?: string | undefined
  readonly dynamodb?:
    | {
        /** Seconds since 1970. */
        readonly ApproximateCreationDateTime?: number | undefined
        readonly Keys?: Readonly<Record<string, Attribute>> | undefined
        readonly NewImage?: RowImage | undefined
        readonly OldImage?: RowImage | undefined
        readonly SequenceNumber?: string | undefined
      }
    | undefined
}

/** The part of Lambda's context that this package uses. */
export type InvocationContext = { readonly getRemainingTimeInMillis: () => number }

/**
 * The records to retry. The event source mapping needs `ReportBatchItemFailures`. Lambda then delivers the lowest of
 * these records and all later ones again.
 */
export type StreamResponse = { batchItemFailures: { itemIdentifier: string }[] }

/**
 * The new row that a record is about:
 *
 * - `group`: it belongs to a group.
 * - `image`: it has no group, and is sent as the record shows it.
 * - `read-back`: it has no group. The record is too old or has no image, so the row is read first.
 *
 * `reading`: the row as the record shows it, if the record is new enough to send this.
 */
export type InsertedRow = {
  readonly key: RowKey
  /** The record's number in its shard. The relay reports it to Lambda if the record has to come again. */
  readonly number: string
  /** Only for a foreign row without `due`. It is in no index, so the sweeper cannot find it. */
  readonly notInIndex?: Pick<ExpectedRow, 'shard' | 'storedId'>
} & (
  | { readonly kind: 'group'; readonly reading?: RowReading }
  | { readonly kind: 'image'; readonly reading: RowReading }
  | { readonly kind: 'read-back'; readonly reading?: never }
)

type RecordReading =
  | InsertedRow
  /** Nothing to do: the record is not an insert, or its row does not wait for this relay. */
  | { readonly kind: 'skip' }
  /** An insert whose key cannot be read. */
  | { readonly kind: 'unreadable' }

/** Reads a record. Takes only INSERTs of pending rows of `regions`. Never throws, even for a malformed record. */
export function readRecord(record: StreamRecord, at: { regions: ReadonlySet<string>; now: number }): RecordReading {
  // `null` also counts as missing, because the caller may use plain JavaScript.
  const change = record?.dynamodb ?? undefined
  if (record?.eventName !== 'INSERT' || change === undefined) return { kind: 'skip' }
  const image = change.NewImage ?? undefined
  const key = keyOf(change.Keys) ?? keyOf(image)
  if (key === undefined) return { kind: 'unreadable' }
  const number = change.SequenceNumber ?? ''
  const shard = textOf(image?.['shard'])
  const taken =
    shard === undefined || image?.['due'] !== undefined
      ? { key, number }
      : { key, number, notInIndex: { shard, storedId: storedIdOf(image) } }
  if (image === undefined) return { ...taken, kind: isOrderedKey(key) ? 'group' : 'read-back' }
  const reading = readRow(keyOf(image) === undefined ? { ...change.Keys, ...image } : image, at.regions)
  if (reading.kind === 'settled' || reading.kind === 'passed' || reading.kind === 'elsewhere') return { kind: 'skip' }
  // The older of the two times counts, because a writer's clock may be wrong.
  const created = numberOf(image['created']) ?? at.now
  const recorded = (change.ApproximateCreationDateTime ?? at.now / 1000) * 1000
  const isFresh = at.now - Math.min(created, recorded) <= GRACE_MS
  if (isOrderedKey(key)) return { ...taken, kind: 'group', ...(isFresh ? { reading } : {}) }
  return isFresh ? { ...taken, kind: 'image', reading } : { ...taken, kind: 'read-back' }
}

/** The timer that a record inserts, if it belongs to one of these Regions. Never throws. */
export function readTimer(record: StreamRecord, regions: ReadonlySet<string>): IndexEntry | undefined {
  const image = record?.eventName === 'INSERT' ? record.dynamodb?.NewImage : undefined
  if (rowState(textOf(image?.['shard'])) !== 'waiting' || !regions.has(textOf(image?.['region']) ?? ''))
    return undefined
  const key = keyOf(image)
  const due = numberOf(image?.['due'])
  return key === undefined || due === undefined ? undefined : { ...key, due }
}
