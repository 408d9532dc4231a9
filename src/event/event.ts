import { hash } from 'node:crypto'

/** An event that you write. A `key` makes it idempotent, and a `group` keeps it in order. */
export type NewEvent<Data = unknown, Type extends string = string> = {
  /**
   * The application, tenant or module that the event comes from, such as `shop` or a URL. 1–256 ASCII letters,
   * digits, spaces and punctuation marks.
   */
  readonly source: string
  /** What happened, such as `order.placed`. 1–128 characters. Single spaces between words are allowed. */
  readonly type: Type
  /** Any JSON value. */
  readonly data: Data
  /**
   * Makes the event idempotent: an event with the same source and key is written only once. Text of 1–512 bytes
   * in UTF-8, without control characters. Default: none, so the event is never a duplicate.
   */
  readonly key?: string | undefined
  /**
   * Events of one group are delivered in order, such as all events of one customer. The same characters as in
   * `key`. Default: none, so the event has no order.
   */
  readonly group?: string | undefined
  /**
   * The number of the event in its group. With `'auto'`, each call first reads the last number. To save that, give the
   * version of the item that you write, with a condition on it in the same transaction. Default: `'auto'`.
   */
  readonly sequence?: 'auto' | number | undefined
  /** CloudEvents extension attributes, as text. A name has 1–20 lower-case letters and digits. Default: none. */
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** When it happened: a date, milliseconds since 1970, or ISO 8601 text with a zone. Default: now. */
  readonly time?: Date | string | number | undefined
  /**
   * Deliver the event at this time, at most one year from now. The same forms as `time`. Not for events with a
   * `group`. Until then, you can take it back with `cancels`. Default: now.
   */
  readonly deliverAt?: Date | string | number | undefined
  /**
   * Names a timer of this source, such as `unpaid/17`. The event replaces the one that is scheduled under this name, so you can
   * move a deadline. Needs `deliverAt`. The same characters as in `key`. Default: none.
   */
  readonly timer?: string | undefined
}

/** Identifies an event that has a key. */
export type EventKey = { readonly source: string; readonly key: string }

/** Identifies a named timer. */
export type TimerKey = { readonly source: string; readonly timer: string }

/** An event to take back: the one with this key, or the one that is scheduled under this timer. */
export type Cancel = EventKey | TimerKey

/** What a handler gets: the event, read from its CloudEvents JSON. */
export type Event<Data = unknown, Type extends string = string> = {
  /** Unique within the source. A random UUID, unless another program wrote the event. */
  readonly id: string
  /** The application, tenant or module that it comes from. */
  readonly source: string
  /** What happened, such as `order.placed`. */
  readonly type: Type
  /** The key that the event was written with, if it has one. */
  readonly key?: string
  /** The group in which it keeps its order, if it has one. */
  readonly group?: string
  /** Its number in that group. */
  readonly sequence?: number
  /** The timer that the event was written with, if it has one. */
  readonly timer?: string
  /**
   * When it happened, as RFC 3339 text. For an event of another program: its text, unchecked, or else when its message
   * was sent.
   */
  readonly time: string
  /** The JSON value that it carries. */
  readonly data: Data
  /** All CloudEvents extension attributes except those of this package. `traceparent` is one of them. */
  readonly headers: Readonly<Record<string, string>>
  /**
   * Only on events of the first release, whose id is a hash of source and key: when it was written, in ms since 1970.
   */
  readonly life?: number
}

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i

/** Half of the longest partition key that DynamoDB allows. */
const MAX_KEY_BYTES = 1024

/**
 * The id of an event in the ledger. CloudEvents ids are unique only within their source, so the source is added, except
 * to a UUID or a hashed id. If an event of another source has the same result, the later one gets its
 * {@link sourcedId}.
 */
export function uniqueId({ source, id, life }: Pick<Event, 'source' | 'id' | 'life'>): string {
  const name = UUID.test(id) || life !== undefined ? id : `${source}/${id}`
  return Buffer.byteLength(name) > MAX_KEY_BYTES ? sha256(name) : name
}

/** An id that no event of another source has. */
export function sourcedId({ source, id }: Pick<Event, 'source' | 'id'>): string {
  return `${uniqueId({ source, id })}@${sha256(source).slice(0, 16)}`
}

/** Digits of the highest sequence, `Number.MAX_SAFE_INTEGER`. */
export const SEQUENCE_DIGITS = 16

/** A sequence as it is stored and sent. It always has 16 digits, so that text and numbers have the same order. */
export function formatSequence(sequence: number): string {
  return String(sequence).padStart(SEQUENCE_DIGITS, '0')
}

export function sha256(text: string): string {
  return hash('sha256', text, 'hex')
}
