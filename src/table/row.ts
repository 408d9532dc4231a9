import { gunzipSync, gzipSync } from 'node:zlib'
import { type Event, formatSequence, SEQUENCE_DIGITS, sha256 } from '../event/event.ts'

const PENDING_SHARDS = 64
const DEAD_SHARDS = 8
const WORKER_SHARDS = 8
const WAITING_SHARDS = 8
/** For this long after `created`, only the relay sends a row. Then the sweeper can send it too. Milliseconds. */
export const GRACE_MS = 120_000
/** How long a relayed row is kept. Seconds. */
export const KEEP_RELAYED_SECONDS = 7 * 86_400
/** How long a canceled row is kept. Its event cannot come back during this time. Seconds. */
export const KEEP_CANCELED_SECONDS = 30 * 86_400
/**
 * If the `due` of a pending row is further in the future than this, a wrong clock wrote it, and the row counts as due.
 * Milliseconds.
 */
export const DUE_HORIZON_MS = 600_000

/** Where a row is stored. */
export type RowKey = { readonly pk: string; readonly sk: string }

/**
 * A row as this package writes it. It has only text, numbers, bytes and one set, which are the same for both clients.
 */
export type OutboxRow = RowKey & {
  /** The event's id. If a call is repeated, it finds its own rows by this id. */
  readonly id: string
  readonly v: number
  /** The writer's Region. Only the relay and sweeper of this Region send the row. */
  readonly region: string
  readonly type: string
  /** The event as CloudEvents JSON: text, or gzip if the row then costs less. It is sent as text. */
  readonly body: string | Uint8Array
  /** ms */
  readonly created: number
  /** Only with a key: the same key with the same hash is a duplicate. */
  readonly hash?: string
  /**
   * Only with a group: the sequence of the row before it, as far as the writer knew it. Rows with `auto` numbers always
   * have it, 0 if there was none. With given numbers, only the later rows of one transaction have it.
   */
  readonly prev?: number
  /**
   * `p#00`–`p#63`: pending. `t#0`–`t#7`: waits for its time. `d#0`–`d#7`: dead. `w#source#0`–`7`: pending for workers.
   * Relayed and canceled rows have none.
   */
  readonly shard?: string
  /**
   * ms. `created` + grace. If the row waits for its time: that time. If it is for workers: `created`, later its next
   * try.
   */
  readonly due?: number
  /** Only on dead rows of workers: the `shard` in which the row waited. A redrive puts it back there. */
  readonly origin?: string
  /** How often the row was redriven. Missing: 0. */
  readonly redrives?: number
  /** Destinations that have accepted the event, while others have not. */
  readonly accepted?: ReadonlySet<string>
  /** Destinations that have refused the event, while the row cannot become dead yet. */
  readonly refused?: ReadonlySet<string>
  /** Only with a group: destinations that need neither this row nor an earlier one, while others still do. */
  readonly ahead?: ReadonlySet<string>
  /** Why the row is dead, or was dead before a redrive. 1–512 bytes without control characters. */
  readonly failure?: string
  /**
   * Only if the event was canceled before it was sent: the id of the call that did it. If that call is repeated, it
   * recognizes this id.
   */
  readonly canceled?: string
  /** Only on relayed rows: when and where the relay has sent it. See `sent.ts`. */
  readonly sent?: string
  /** When DynamoDB deletes the row, in seconds since 1970. Only on relayed and canceled rows. */
  readonly expires?: number
}

/**
 * The second row of an event with a key and a group. It is stored where an event without a group would be, so that a
 * key is unique among all events of the source. Writers find the event by it.
 */
export type KeyRow = RowKey &
  Pick<OutboxRow, 'id' | 'v' | 'created'> & {
    readonly hash: string
    readonly group: string
    readonly sequence: number
    /** In seconds since 1970. The key is remembered until then, even if the event's row is deleted earlier. */
    readonly expires: number
  }

/** How long the key of an event with a group is remembered. Seconds. */
export const KEEP_KEY_SECONDS = 30 * 86_400

/** Shards of rows that wait for their time begin with this. */
export const WAITING = 't#'

export const ROW_STATES = ['pending', 'waiting', 'worker', 'dead', 'relayed', 'canceled'] as const
export type RowState = (typeof ROW_STATES)[number]

const STATES: Readonly<Record<string, RowState>> = { 'd#': 'dead', 'w#': 'worker', [WAITING]: 'waiting' }

/** The state of a row follows from its `shard`. Only a canceled row needs another attribute to say so. */
export function rowState(shard: string | undefined, canceled?: unknown): RowState {
  if (shard !== undefined) return STATES[shard.slice(0, 2)] ?? 'pending'
  return canceled === undefined ? 'relayed' : 'canceled'
}

/** What the key of a row says about its event. `key` is the event's id if the event has no key. */
export type RowNames =
  | { readonly source: string; readonly key: string }
  | { readonly source: string; readonly group: string; readonly sequence: number }

/** In a key, the first `/` ends the source. So a `/` of the source is stored as this character, which no source has. */
const STORED_SLASH = '¦'

export function storedSource(source: string): string {
  return source.replaceAll('/', STORED_SLASH)
}

const VERSION_1_KEY = /^[KG]#[!-.0-~]{1,128}\/[!-~]{1,128}$/

/**
 * The format version `v` of a row with this key. A relay leaves rows with a higher version pending. Relays that know
 * only version 1 take short ASCII names, and would make any other row dead. So only such a row has version 2.
 */
export function rowVersion({ pk }: RowKey): number {
  return VERSION_1_KEY.test(pk) ? 1 : 2
}

/** Without a group: `K#source/key`, `-`. With a group: `G#source/group`, the sequence in 16 digits. */
export function rowKey(names: RowNames): RowKey {
  return 'key' in names
    ? { pk: `K#${storedSource(names.source)}/${names.key}`, sk: '-' }
    : { pk: groupKey(names), sk: formatSequence(names.sequence) }
}

/** The key of the row that contains an event. */
export function eventRowKey({ source, id, key = id, group, sequence }: Omit<Event, 'data'>): RowKey {
  return rowKey(group === undefined || sequence === undefined ? { source, key } : { source, group, sequence })
}

/** The key of a row in DynamoDB's own form. */
export function itemKey({ pk, sk }: RowKey): { pk: { S: string }; sk: { S: string } } {
  return { pk: { S: pk }, sk: { S: sk } }
}

/** The partition key of all rows of a group. */
export function groupKey({ source, group }: { readonly source: string; readonly group: string }): string {
  return `G#${storedSource(source)}/${group}`
}

const SEQUENCE = new RegExp(`^\\d{${SEQUENCE_DIGITS}}$`)

/** Reverses {@link rowKey}. Undefined for a key in another form, as other programs may write it. */
export function rowNames({ pk, sk }: RowKey): RowNames | undefined {
  const slash = pk.indexOf('/')
  if (slash < 3 || slash === pk.length - 1) return undefined
  const source = pk.slice(2, slash).replaceAll(STORED_SLASH, '/')
  const name = pk.slice(slash + 1)
  if (pk.startsWith('K#')) return sk === '-' ? { source, key: name } : undefined
  const sequence = Number(sk)
  // Higher numbers are not exact, so two events could look like one.
  if (!isOrderedKey({ pk, sk }) || !Number.isSafeInteger(sequence)) return undefined
  return { source, group: name, sequence }
}

/** One text for each key. Keys of other programs may contain any separator, so the text begins with a length. */
export function keyText({ pk, sk }: RowKey): string {
  return `${pk.length} ${pk}${sk}`
}

/** Returns whether the row belongs to a group, and so has a place in its order. */
export function isOrderedKey({ pk, sk }: RowKey): boolean {
  return pk.startsWith('G#') && SEQUENCE.test(sk)
}

/** The shard of a pending row. It depends only on the key and never changes. All rows of a group have the same one. */
export function pendingShard(key: RowKey): string {
  return `p#${String(shardNumber(key, PENDING_SHARDS)).padStart(2, '0')}`
}

/** Shard of a dead row. */
export function deadShard(key: RowKey): string {
  return `d#${shardNumber(key, DEAD_SHARDS)}`
}

/** Shard of a row that waits for its time. */
export function waitingShard(key: RowKey): string {
  return `${WAITING}${shardNumber(key, WAITING_SHARDS)}`
}

/** The shard of a row that waits for workers. It contains the source, because each worker takes only one source. */
export function workerShard(key: RowKey): string {
  return `w#${key.pk.slice(2, key.pk.indexOf('/'))}#${shardNumber(key, WORKER_SHARDS)}`
}

/** All shards in which workers find the events of a source. */
export function workerShards(source: string): readonly string[] {
  return Array.from({ length: WORKER_SHARDS }, (_, n) => `w#${storedSource(source)}#${n}`)
}

/** Returns whether a time (ms) has come. A time too far in the future comes from a wrong clock, and counts as come. */
export function isDueAt(due: number, now: number): boolean {
  return due <= now || due > now + DUE_HORIZON_MS
}

function shardNumber({ pk, sk }: RowKey, shards: number): number {
  const text = isOrderedKey({ pk, sk }) || sk === '-' ? pk : `${pk}|${sk}`
  return Number.parseInt(sha256(text).slice(0, 8), 16) % shards
}

export const ALL_PENDING_SHARDS: readonly string[] = /* @__PURE__ */ Array.from(
  { length: PENDING_SHARDS },
  (_, n) => `p#${String(n).padStart(2, '0')}`,
)
export const ALL_DEAD_SHARDS: readonly string[] = /* @__PURE__ */ Array.from(
  { length: DEAD_SHARDS },
  (_, n) => `d#${n}`,
)
export const ALL_WAITING_SHARDS: readonly string[] = /* @__PURE__ */ Array.from(
  { length: WAITING_SHARDS },
  (_, n) => `${WAITING}${n}`,
)

/**
 * The most bytes of a body: what SQS allows for a message, minus room for the attribute that a redrive or replay adds.
 */
export const MAX_BODY_BYTES = 1_048_576 - 4096
/** The most bytes that the unpacked body of another program may have. */
const MAX_UNPACKED_BYTES = 1_048_576
/** DynamoDB bills each write by whole KB of the item. */
export const UNIT_BYTES = 1024

/**
 * Compresses a body with gzip if the row then has at least one billed KB less. You pay for a row three times: twice for
 * writing it in a transaction, and once for marking it. `otherBytes`: the size of the row without its body.
 */
export function packBody(text: string, otherBytes: number): string | Uint8Array {
  const plain = otherBytes + Buffer.byteLength(text)
  if (plain <= UNIT_BYTES) return text
  const packed = gzipSync(text)
  return units(otherBytes + packed.length) < units(plain) ? packed : text
}

function units(bytes: number): number {
  return Math.ceil(bytes / UNIT_BYTES)
}

/** The text of a packed body. Undefined if it is not gzip, not UTF-8, or larger than a message can be. */
export function unpackBody(packed: Uint8Array): string | undefined {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(
      gunzipSync(packed, { maxOutputLength: MAX_UNPACKED_BYTES }),
    )
  } catch {
    return undefined
  }
}
