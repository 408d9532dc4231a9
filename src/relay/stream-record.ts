import { toNumber } from '../base/to-number.ts'
import type { ExpectedRow } from '../table/guard.ts'
import type { IndexEntry } from '../table/queries.ts'
import {
  type Attribute,
  keyOf,
  numberOf,
  type ParsedRow,
  parseRow,
  type RegionFilter,
  type RowImage,
  storedIdOf,
  textOf,
} from '../table/read-row.ts'
import { GRACE_MS, isOrderedKey, type RowKey, rowState } from '../table/row.ts'

/**
 * The Lambda event for a batch of DynamoDB stream records. The type `DynamoDBStreamEvent` from other packages is
 * compatible with it.
 * @opaque
 */
export type StreamEvent = { readonly Records: readonly StreamRecord[] }

export type StreamRecord = {
  /**
   * Set only if the record is an SQS message from one of the relay's internal queues. This field makes `SQSEvent`
   * compatible with this type too.
   */
  readonly body?: string | undefined
  readonly eventName?: string | undefined
  readonly dynamodb?:
    | {
        /** When DynamoDB created the stream record, in epoch seconds. */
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
 * Lambda's partial batch response, which lists the stream records to retry. Lambda resumes from the earliest of them,
 * so it also redelivers all later records. The event source mapping needs `ReportBatchItemFailures`.
 */
export type StreamResponse = { batchItemFailures: { itemIdentifier: string }[] }

/**
 * A new outbox row from a stream record. `kind` says how to process it:
 *
 * - `group`: the row belongs to a group, and must be sent in order.
 * - `image`: the row has no group, and is sent directly from the record's `NewImage`.
 * - `read-back`: the row has no group, and must be read from the table first, because the record is too old or has no
 *   image.
 *
 * `parsed` is the parsed `NewImage`. It is not set for an old record, because the sweeper may have sent the row since.
 */
export type InsertedRow = {
  readonly key: RowKey
  /**
   * The stream record's `SequenceNumber`, which the relay reports to Lambda as a batch item failure if the record must
   * be retried.
   */
  readonly number: string
  /**
   * Set if another program wrote the row without the attribute `due`. Such a row is not in the GSI `pending`, so the
   * sweeper cannot find it.
   */
  readonly notInIndex?: Pick<ExpectedRow, 'shard' | 'storedId'>
} & (
  | { readonly kind: 'group'; readonly parsed?: ParsedRow }
  | { readonly kind: 'image'; readonly parsed: ParsedRow }
  | { readonly kind: 'read-back'; readonly parsed?: never }
)

type ParsedRecord =
  | InsertedRow
  /** Nothing to do: the record is not an INSERT, or its row is not a pending row that this relay is responsible for. */
  | { readonly kind: 'ignored' }
  /** An insert whose key cannot be read. */
  | { readonly kind: 'unreadable' }

/**
 * Parses a stream record. Ignores everything except INSERTs of pending rows that were written in one of `regions`.
 * Never throws, even for a malformed record.
 */
export function readRecord(record: StreamRecord, at: { regions: RegionFilter; now: number }): ParsedRecord {
  // `null` also counts as missing, because the caller may use plain JavaScript.
  const change = record?.dynamodb ?? undefined
  if (record?.eventName !== 'INSERT' || change === undefined) return { kind: 'ignored' }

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

  const parsed = parseRow(keyOf(image) === undefined ? { ...change.Keys, ...image } : image, at.regions)
  if (parsed.kind === 'settled' || parsed.kind === 'left-out' || parsed.kind === 'elsewhere') return { kind: 'ignored' }

  // An old record's image may be outdated. Measure the record's age from the row's `created` or the stream's timestamp,
  // whichever is earlier. `created` alone is not enough, because the producer's clock may be ahead.
  const created = numberOf(image['created']) ?? at.now
  const recorded = toNumber(change.ApproximateCreationDateTime ?? at.now / 1000) * 1000
  const isFresh = at.now - Math.min(created, recorded) <= GRACE_MS
  if (isOrderedKey(key)) return { ...taken, kind: 'group', ...(isFresh ? { parsed } : {}) }
  return isFresh ? { ...taken, kind: 'image', parsed } : { ...taken, kind: 'read-back' }
}

/** If a stream record inserts a scheduled event in one of these Regions, returns its key and due time. Never throws. */
export function readTimer(record: StreamRecord, regions: RegionFilter): IndexEntry | undefined {
  const image = record?.eventName === 'INSERT' ? record.dynamodb?.NewImage : undefined
  if (rowState(textOf(image?.['shard'])) !== 'scheduled' || !regions.has(textOf(image?.['region']) ?? ''))
    return undefined
  const key = keyOf(image)
  const due = numberOf(image?.['due'])
  return key === undefined || due === undefined ? undefined : { ...key, due }
}
