import { sha256 } from '../event/event.ts'
import { hashedId } from '../event/life.ts'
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

/** An attribute value of the SDK or of a stream record. Only text, numbers, bytes and sets of text are read. */
export type Attribute = {
  readonly S?: string | undefined
  readonly N?: string | undefined
  /** Lambda gives the bytes of a stream record as base64 text. */
  readonly B?: Uint8Array | string | undefined
  readonly SS?: readonly string[] | undefined
} & { readonly [Other in 'BOOL' | 'NULL' | 'NS' | 'BS' | 'L' | 'M' | '$unknown']?: unknown }

/** A whole row as DynamoDB returns it, from a read or in a stream record. */
export type RowImage = Readonly<Record<string, Attribute>>

/** A pending row, with everything that is needed to send and change it. */
export type PendingRow = RowKey & {
  /** The event's id. Destinations recognize duplicates by it. */
  readonly id: string
  /** True if the row has no id, so that one was derived from its key. Only rows of other programs have none. */
  readonly derivedId: boolean
  readonly storedId?: ExpectedRow['storedId']
  readonly region?: string | undefined
  /** The event as JSON text, also if it is stored as gzip. */
  readonly body: string
  /** Only with a group: the sequence of the row before it, as far as its writer knew it. 0: there was none. */
  readonly prev?: number | undefined
  readonly shard: string
  readonly redrives: number
  /**
   * Whether the row has the attribute `redrives`. Our rows begin without it. Those of other programs may begin with 0.
   */
  readonly redrivesStored: boolean
  readonly accepted: ReadonlySet<string>
  /** Destinations that have refused the event in this round, and why. */
  readonly refused?: ReadonlySet<string> | undefined
  readonly failure?: string | undefined
  readonly source?: string | undefined
  readonly type?: string | undefined
  /** `source/group`, only on ordered rows. */
  readonly group?: string | undefined
  /** ms */
  readonly created?: number | undefined
  /** ms */
  readonly due?: number | undefined
  /** The event's data was deleted before it was sent. The row is skipped when its turn comes. */
  readonly forgotten?: boolean
  /** See {@link noteOf}. */
  readonly note?: string | undefined
}

/** What a stored row means for this reader. Reading never throws: a row that cannot be understood is `malformed`. */
export type RowReading =
  | { readonly kind: 'pending'; readonly key: RowKey; readonly row: PendingRow }
  /** Relayed, dead or canceled. It is skipped. */
  | { readonly kind: 'settled'; readonly key: RowKey }
  /**
   * Not for this reader, or not yet: it waits for its time, or it is for workers and a relay reads it, or the other way
   * round. It is skipped.
   */
  | { readonly kind: 'passed'; readonly key: RowKey }
  /** A newer version of this package has written it. It stays pending. */
  | { readonly kind: 'newer'; readonly key: RowKey }
  /** It belongs to another Region, and that Region's relay sends it. */
  | { readonly kind: 'elsewhere'; readonly key: RowKey }
  | MalformedRow
  /** Even its key cannot be read. */
  | { readonly kind: 'unreadable' }

/**
 * A pending row that cannot be understood. Only this row becomes dead. `redrives` is undefined if this attribute is
 * wrong.
 */
type MalformedRow = {
  readonly kind: 'malformed'
  readonly key: RowKey
  readonly shard: string
  readonly storedId: ExpectedRow['storedId']
  readonly redrives?: number
  readonly reason: string
}

/** Reads a row for a relay or a worker. `regions`: the Regions whose rows it takes. */
export function readRow(
  image: RowImage,
  regions: ReadonlySet<string>,
  taker: 'relay' | 'worker' = 'relay',
): RowReading {
  const key = keyOf(image)
  if (key === undefined) return { kind: 'unreadable' }
  const shard = textOf(image['shard'])
  const state = rowState(shard)
  if (shard === undefined || state === 'relayed' || state === 'dead') return { kind: 'settled', key }
  if (state !== (taker === 'worker' ? 'worker' : 'pending')) return { kind: 'passed', key }
  const region = textOf(image['region'])
  if (region !== undefined && !regions.has(region)) return { kind: 'elsewhere', key }
  const version = wholeNumber(image['v'])
  if (version !== undefined && version > rowVersion(key)) return { kind: 'newer', key }
  const { body: stored, accepted, refused } = image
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
  const row = {
    ...key,
    ...identify(image, key, names),
    storedId,
    region,
    body,
    shard,
    redrives,
    redrivesStored: image['redrives'] !== undefined,
    accepted: textsOf(accepted),
    refused: refused && textsOf(refused),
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
 * The longest text that a row keeps in memory beside its compressed form. Longer text is unpacked each time it is
 * needed: 6 MB of compressed rows may have 1 GB of text, which is far more than the memory of a function.
 */
const HELD_LENGTH = 65_536

/** The key of a row. Undefined if it is not text. */
export function keyOf(image: RowImage | undefined): RowKey | undefined {
  const pk = textOf(image?.['pk'])
  const sk = textOf(image?.['sk'])
  return pk === undefined || sk === undefined ? undefined : { pk, sk }
}

/**
 * The text of an attribute, undefined if it has none. A record may not come from Lambda, so it can contain anything.
 */
export function textOf(attribute: Attribute | undefined): string | undefined {
  const text: unknown = attribute?.S
  return typeof text === 'string' ? text : undefined
}

/** The members of a set of text. Any other attribute has none. */
export function textsOf(attribute: Attribute | undefined): ReadonlySet<string> {
  return attribute !== undefined && isTextSet(attribute) ? new Set(attribute.SS) : EMPTY_SET
}

/** What a change of this row requires of its attribute `id`. */
export function storedIdOf(image: RowImage | undefined): ExpectedRow['storedId'] {
  return image?.['id'] === undefined ? null : textOf(image['id'])
}

/** The number of an attribute, undefined if it has none. */
export function numberOf(attribute: Attribute | undefined): number | undefined {
  const value = typeof attribute?.N === 'string' ? Number(attribute.N) : Number.NaN
  return Number.isFinite(value) ? value : undefined
}

/** Says what is wrong with a pending row of this Region. Names attributes, never values. */
function faultOf(image: RowImage, names: RowNames | undefined, hasContent: boolean): string | undefined {
  const { shard, region, v, type, accepted } = image
  if (rowState(shard?.S) === 'pending' && !PENDING.has(shard?.S ?? '')) return '`shard` is not one of p#00 to p#63'
  if (textOf(region) === undefined) return '`region` is missing or not text'
  if (v !== undefined && !wholeNumber(v)) return '`v` is not a whole number'
  // These names are checked when a row is written. With other names, two rows could look like the same event.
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
 * The id, source and group of a row's event. A row of another program may have no id. Then the id is the SHA-256 of
 * `pk|sk`. An id that cannot be a deduplication id is replaced by its SHA-256.
 */
export function identify(
  image: RowImage,
  key: RowKey,
  names = rowNames(key),
): Pick<PendingRow, 'id' | 'derivedId' | 'source' | 'group'> {
  const own = textOf(image['id']) ?? hashedIdOf(image, names)
  return {
    id: own ? (ID.test(own) ? own : sha256(own)) : derivedId(key),
    derivedId: !own,
    source: names?.source,
    group: isOrderedKey(key) ? key.pk.slice(2) : undefined,
  }
}

/** Rows of commit cf28da9 have an `instance` instead of an `id`. */
function hashedIdOf(image: RowImage, names: RowNames | undefined): string | undefined {
  if (names === undefined || image['v'] === undefined || image['instance'] === undefined) return undefined
  return hashedId(names.source, 'key' in names ? names.key : `${names.group} ${names.sequence}`)
}

/** The rerun that a replay of commit cf28da9, or `outbox.pull()`, has stored in a row. */
export function noteOf(image: RowImage): string | undefined {
  return image['v'] && (image['instance'] ?? image['claims']) ? textOf(image['note']) : undefined
}

/** A `pk` that contains `|` is hashed first. Otherwise two keys could give the same text. */
function derivedId({ pk, sk }: RowKey): string {
  return sha256(`${pk.includes('|') ? sha256(pk) : pk}|${sk}`)
}

/** The text of a body. Undefined if it cannot be read. */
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
