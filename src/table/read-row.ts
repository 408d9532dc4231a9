import { sha256 } from '../event/event.ts'
import { hashedId } from '../event/hashed-id.ts'
import { isName } from '../event/validate.ts'
import type { ExpectedRow } from './guard.ts'
import {
  ALL_PENDING_SHARDS,
  isOrderedKey,
  type RowKey,
  type RowNames,
  rowNames,
  rowState,
  rowVersion,
  unpackBody,
} from './row.ts'

/**
 * An AttributeValue from the SDK or from a stream record. This package reads only strings, numbers, binary values and
 * string sets.
 */
export type Attribute = {
  readonly S?: string | undefined
  readonly N?: string | undefined
  /** In a stream record, Lambda passes binary values as base64 strings. */
  readonly B?: Uint8Array | string | undefined
  readonly SS?: readonly string[] | undefined
} & { readonly [Other in 'BOOL' | 'NULL' | 'NS' | 'BS' | 'L' | 'M' | '$unknown']?: unknown }

/** A whole row as DynamoDB returns it, from a read or in a stream record. */
export type RowImage = Readonly<Record<string, Attribute>>

/** A pending row, with everything that is needed to send and change it. */
export type PendingRow = RowKey & {
  /** The event's id. Destinations recognize duplicates by it. */
  readonly id: string
  /**
   * True if the row has no stored id, so that `id` was derived from its primary key. This happens only for rows that
   * other programs wrote.
   */
  readonly derivedId: boolean
  readonly storedId?: ExpectedRow['storedId']
  readonly region?: string | undefined
  /** The event as a JSON string, decompressed if it is stored as gzip. */
  readonly body: string
  /**
   * For a row in a group: the previous row's sequence number, as the producer saw it, or 0 if there was no previous
   * row.
   */
  readonly prev?: number | undefined
  readonly shard: string
  readonly redrives: number
  /**
   * Whether the row has the attribute `redrives`. This package omits it on new rows, but other programs may set it to
   * 0.
   */
  readonly redrivesStored: boolean
  readonly accepted: ReadonlySet<string>
  /** For a worker's row: the handlers to which a repair has returned it. */
  readonly returned?: ReadonlySet<string> | undefined
  /**
   * The destinations that have permanently rejected the event since it was written or last redriven. `failure` holds
   * the reason.
   */
  readonly refused?: ReadonlySet<string> | undefined
  readonly failure?: string | undefined
  readonly source?: string | undefined
  readonly type?: string | undefined
  /** The row's group, as `source/group`. Undefined if the row has no group. */
  readonly group?: string | undefined
  /** When the row was written, in epoch milliseconds. */
  readonly created?: number | undefined
  /** When the sweeper or a worker may pick up the row, in epoch milliseconds. */
  readonly due?: number | undefined
  /**
   * True if `forget` erased the event's data before it was sent. The row is then marked as relayed without being sent.
   */
  readonly forgotten?: boolean
  /**
   * Redrive or replay metadata, on a row that has the attribute `instance` or `claims`. See {@link noteOf}.
   */
  readonly note?: string | undefined
}

/**
 * The result of parsing a stored row, classified for the relay or worker that reads it. Parsing never throws: an
 * invalid row is `malformed`.
 */
export type ParsedRow =
  | { readonly kind: 'pending'; readonly key: RowKey; readonly row: PendingRow }
  /** The row is relayed, dead or canceled. `holds` is set for a worker if the group's next row must wait for it. */
  | { readonly kind: 'settled'; readonly key: RowKey; readonly holds?: true }
  /**
   * The row is ignored because it is still scheduled, or because it uses the other delivery mode: a relay ignores rows
   * for workers, and a worker ignores rows for the relay.
   */
  | { readonly kind: 'left-out'; readonly key: RowKey }
  /** The row has the format of a newer version of this package. It stays pending. */
  | { readonly kind: 'newer'; readonly key: RowKey }
  /** The row was written in another Region, whose relay is responsible for sending it. */
  | { readonly kind: 'elsewhere'; readonly key: RowKey }
  | MalformedRow
  /** The row's primary key is missing or invalid. */
  | { readonly kind: 'unreadable' }

/**
 * A pending row with invalid attributes. It becomes a dead letter without affecting other rows. `redrives` is undefined
 * if that attribute is itself invalid.
 */
type MalformedRow = {
  readonly kind: 'malformed'
  readonly key: RowKey
  readonly shard: string
  readonly storedId: ExpectedRow['storedId']
  readonly redrives?: number
  readonly reason: string
}

export type RegionFilter = { readonly has: (region: string) => boolean }

/**
 * Parses and classifies a row for a relay or a worker. `regions` lists the Regions whose rows the caller is responsible
 * for.
 */
export function parseRow(image: RowImage, regions: RegionFilter, taker: 'relay' | 'worker' = 'relay'): ParsedRow {
  const key = keyOf(image)
  if (key === undefined) return { kind: 'unreadable' }

  const shard = textOf(image['shard'])
  const state = rowState(shard)
  if (taker === 'worker' && isHolding(image)) return { kind: 'settled', key, holds: true }
  if (shard === undefined || state === 'relayed' || state === 'dead') return { kind: 'settled', key }
  if (state !== (taker === 'worker' ? 'worker' : 'pending')) return { kind: 'left-out', key }

  const region = textOf(image['region'])
  if (region !== undefined && !regions.has(region)) return { kind: 'elsewhere', key }
  const version = wholeNumber(image['v'])
  if (version !== undefined && version > rowVersion(key)) return { kind: 'newer', key }

  const { body: stored, accepted, refused, returned } = image
  const body = bodyOf(stored) ?? ''
  const forgotten = stored === undefined && image['forgotten'] !== undefined
  const names = rowNames(key)
  const redrives = image['redrives'] === undefined ? 0 : wholeNumber(image['redrives'])
  const storedId = storedIdOf(image)
  const fault = faultOf(image, names, body !== '' || forgotten)
  if (fault !== undefined || redrives === undefined) {
    const reason = fault ?? '`redrives` is not a whole number'
    return { kind: 'malformed', key, shard, storedId, reason, ...(redrives === undefined ? {} : { redrives }) }
  }

  const identity = eventIdentityOf(image, key, names)
  // No spreads here, because they cost the relay a few percent of its CPU time.
  const row = {
    pk: key.pk,
    sk: key.sk,
    id: identity.id,
    derivedId: identity.derivedId,
    source: identity.source,
    group: identity.group,
    storedId,
    region,
    body,
    shard,
    redrives,
    redrivesStored: image['redrives'] !== undefined,
    accepted: textsOf(accepted),
    refused: refused && textsOf(refused),
    returned: returned && textsOf(returned),
    failure: textOf(image['failure']),
    type: textOf(image['type']),
    created: numberOf(image['created']),
    due: numberOf(image['due']),
    prev: wholeNumber(image['prev']),
    forgotten,
    note: noteOf(image),
  }
  if (stored?.B === undefined || body.length <= HELD_LENGTH) return { kind: 'pending', key, row }

  const unpacking = {
    ...row,
    get body() {
      return bodyOf(stored) ?? ''
    },
  }
  return { kind: 'pending', key, row: unpacking }
}

/**
 * A gzipped body is cached after decompression only if it has at most this many characters. A longer body is
 * decompressed on each access, because 6 MB of compressed rows can expand to 1 GB, far more than the function's memory.
 */
const HELD_LENGTH = 65_536

/** Whether a row is a worker's dead letter for which its group's next row waits. */
export function isHolding({ shard, holds }: RowImage): boolean {
  return holds?.BOOL === true && rowState(textOf(shard)) === 'dead'
}

/** Returns a row's primary key, or undefined if `pk` or `sk` is not a string. */
export function keyOf(image: RowImage | undefined): RowKey | undefined {
  const pk = textOf(image?.['pk'])
  const sk = textOf(image?.['sk'])
  return pk === undefined || sk === undefined ? undefined : { pk, sk }
}

/**
 * Returns an attribute's string value, or undefined. The type is checked at run time, because a stream record that does
 * not come from Lambda can contain anything.
 */
export function textOf(attribute: Attribute | undefined): string | undefined {
  const text: unknown = attribute?.S
  return typeof text === 'string' ? text : undefined
}

/** Returns the values of a string set attribute, or an empty set for any other attribute. */
export function textsOf(attribute: Attribute | undefined): ReadonlySet<string> {
  return attribute !== undefined && isTextSet(attribute) ? new Set(attribute.SS) : EMPTY_SET
}

/**
 * Returns the `id` that a conditional update of this row must expect: null if the row has no `id`, and undefined (no
 * check) if it is not a string.
 */
export function storedIdOf(image: RowImage | undefined): ExpectedRow['storedId'] {
  return image?.['id'] === undefined ? null : textOf(image['id'])
}

/** Returns an attribute's numeric value, or undefined if it is not a number. */
export function numberOf(attribute: Attribute | undefined): number | undefined {
  const value = typeof attribute?.N === 'string' ? Number(attribute.N) : Number.NaN
  return Number.isFinite(value) ? value : undefined
}

/**
 * Validates a pending row, and describes its first problem, if any. The description contains attribute names, but never
 * their values.
 */
function faultOf(image: RowImage, names: RowNames | undefined, hasContent: boolean): string | undefined {
  const { shard, region, v, type, accepted } = image
  if (rowState(shard?.S) === 'pending' && !PENDING.has(shard?.S ?? '')) return '`shard` is not one of p#00 to p#63'
  if (textOf(region) === undefined) return '`region` is missing or not text'
  if (v !== undefined && !wholeNumber(v)) return '`v` is not a whole number'

  // A row that has a version `v` claims to be in this package's own format. Its primary key must then contain a valid
  // source, and a valid event key or group. Otherwise two different rows could look like the same event. Rows without
  // `v` come from other programs, and may use any primary key.
  const isOwn =
    names !== undefined && isName(names.source, 'source') && isName('key' in names ? names.key : names.group)
  if (v !== undefined && !isOwn) return 'the key is in neither of the two forms'

  if (!hasContent) return '`body` is missing, empty, or neither text nor gzip of at most 1 MiB of text'
  if (type !== undefined && textOf(type) === undefined) return '`type` is not text'
  if (accepted !== undefined && !isTextSet(accepted)) return '`accepted` is not a set of text'
  return undefined
}

const EMPTY_SET: ReadonlySet<string> = new Set()
const PENDING: ReadonlySet<string> = new Set(ALL_PENDING_SHARDS)
const ID = /^[\x21-\x7e]{1,100}$/

/**
 * Returns the id, source and group of a row's event. If another program wrote the row without an id, the id is the
 * SHA-256 of `pk|sk`. An id that is not usable as an SQS deduplication id is replaced by its SHA-256.
 */
export function eventIdentityOf(
  image: RowImage,
  key: RowKey,
  names = rowNames(key),
): Pick<PendingRow, 'id' | 'derivedId' | 'source' | 'group'> {
  const own = textOf(image['id']) ?? hashedIdOf(image, names)
  return {
    id: own ? usableId(own) : derivedId(key),
    derivedId: !own,
    source: names?.source,
    group: isOrderedKey(key) ? key.pk.slice(2) : undefined,
  }
}

function usableId(id: string): string {
  return ID.test(id) ? id : sha256(id)
}

/**
 * Returns the event id of a legacy row, which is a hash of its source and key. Such rows have an attribute `instance`
 * instead of `id`.
 */
function hashedIdOf(image: RowImage, names: RowNames | undefined): string | undefined {
  if (names === undefined || image['v'] === undefined || image['instance'] === undefined) return undefined
  return hashedId(names.source, 'key' in names ? names.key : `${names.group} ${names.sequence}`)
}

/**
 * Returns an outbox row's attribute `note`, in which some rows have redrive or replay metadata. It is read on only two
 * kinds of rows: those with the attribute `instance`, and those with `claims`. Returns undefined for other rows.
 */
export function noteOf(image: RowImage): string | undefined {
  return image['v'] && (image['instance'] ?? image['claims']) ? textOf(image['note']) : undefined
}

/**
 * Derives an event id by hashing `pk|sk`. A `pk` that contains the separator `|` is hashed first, so that two different
 * keys cannot produce the same id.
 */
function derivedId({ pk, sk }: RowKey): string {
  return sha256(`${pk.includes('|') ? sha256(pk) : pk}|${sk}`)
}

/**
 * Returns the attribute `body` as a string, decompressing it if needed. Returns undefined if it is missing or corrupt.
 */
export function bodyOf(body: Attribute | undefined): string | undefined {
  const packed = body?.B
  if (packed === undefined) return textOf(body)
  return unpackBody(typeof packed === 'string' ? Buffer.from(packed, 'base64') : packed)
}

function isTextSet(attribute: Attribute | null): boolean {
  const texts: unknown = attribute?.SS
  return Array.isArray(texts) && texts.every((text) => typeof text === 'string')
}

function wholeNumber(attribute: Attribute | undefined): number | undefined {
  const value = numberOf(attribute)
  return value !== undefined && Number.isSafeInteger(value) && value >= 0 ? value : undefined
}
