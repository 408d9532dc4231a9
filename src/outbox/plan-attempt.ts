import { marshalItem } from '../aws/marshal.ts'
import { encodeBody } from '../event/codec.ts'
import { type EventKey, formatSequence } from '../event/event.ts'
import { invalidEvent } from '../event/validate.ts'
import { given } from '../options.ts'
import {
  eventRowKey,
  GRACE_MS,
  KEEP_CANCELED_SECONDS,
  KEEP_KEY_SECONDS,
  type KeyRow,
  MAX_BODY_BYTES,
  type OutboxRow,
  packBody,
  pendingShard,
  type RowKey,
  rowKey,
  rowVersion,
  WAITING,
  waitingShard,
  workerShard,
} from '../table/row.ts'
import type { Call, Draft } from './call.ts'
import { itemSize } from './check-transaction.ts'
import type { CommitResult } from './commit.ts'
import type { InternalWrite } from './item-forms.ts'
import { type Numbering, type Place, placeEvents } from './number-events.ts'

/** An event that an earlier call has stored under a key of this call. */
export type StoredEvent = { readonly id: string; readonly sequence?: number }

/** One action on the outbox table. */
export type RowAction = {
  readonly key: RowKey
  /** The part of the call that it is for, such as `events[1]`. Undefined for the check that a number is free. */
  readonly path?: string
  /** The draft that it is for. */
  readonly event?: number
  /** The event that it cancels: its index in `cancels` of the call. */
  readonly cancel?: number
  /**
   * What the row is for. `key`: it makes the key of an event unique. `number`: it has an `auto` number. `cancel`: it
   * belongs to an event to cancel. `own`: all others.
   */
  readonly holds: 'key' | 'number' | 'cancel' | 'own'
  readonly write: InternalWrite
}

/** What earlier tries of a call found at the keys of its rows. It stays true for all later tries. */
export type Findings = {
  /** By draft: events that are stored already. They are left out. */
  readonly stored: ReadonlyMap<number, StoredEvent>
  /** Drafts of events that were canceled before they were written. They are stored as canceled. */
  readonly canceled: ReadonlySet<number>
  /** Cancels of events that were sent already. They are left out. */
  readonly tooLate: ReadonlySet<number>
}

export const NOTHING_FOUND: Findings = { stored: new Map(), canceled: new Set(), tooLate: new Set() }

/** Actions that are sent with one token, once or several times. Other actions are another attempt. */
export type Attempt = {
  readonly token: string
  readonly actions: readonly RowAction[]
  readonly places: readonly (Place | undefined)[]
  readonly findings: Findings
}

type Plan = Pick<Attempt, 'token' | 'findings'> & {
  /** For each group with `auto` events. */
  readonly numberings: ReadonlyMap<string, Numbering>
}

/**
 * Plans the actions of a call on the outbox table. Events that are stored already are left out. The others get the next
 * numbers, without gaps.
 */
export function planAttempt(call: Call, { token, findings, numberings }: Plan): Attempt {
  const { stored, canceled, tooLate } = findings
  const places = placeEvents(call.drafts, numberings, stored)
  const actions: RowAction[] = []
  for (const [n, place] of places.entries())
    if (!stored.has(n)) actions.push(...eventActions(call, n, { place, isCanceled: canceled.has(n) }))
  for (const [pk, { others }] of numberings)
    for (const sequence of others) actions.push(freeNumber(call.tableName, { pk, sk: formatSequence(sequence) }))
  for (const n of call.cancels.keys()) if (!tooLate.has(n)) actions.push(cancelRow(call, n))
  return { token, findings, places, actions }
}

/** The row of an event. An event with a key and a group also has a row for the key. */
function eventActions(
  call: Call,
  event: number,
  { place, isCanceled }: { readonly place: Place | undefined; readonly isCanceled: boolean },
): RowAction[] {
  const draft = call.drafts[event] as Draft
  const { path, event: content } = draft
  const row = buildRow(call, draft, place)
  /**
   * The condition allows each key and each number only once:
   *
   *     call A: Put row                       → stored
   *     call B: Put row, same key             → ConditionalCheckFailed, with A's row as the old item
   *     call A: again, as no answer had come  → the same. The old item has A's event id, so A knows that it was applied
   */
  const put = (item: OutboxRow | KeyRow, holds: RowAction['holds']): RowAction => {
    const Put = {
      TableName: call.tableName,
      Item: { ...item },
      ConditionExpression: 'attribute_not_exists(pk)',
      ReturnValuesOnConditionCheckFailure: 'ALL_OLD',
    } as const
    return { event, path, holds, key: { pk: item.pk, sk: item.sk }, write: { Put } }
  }
  if (isCanceled) return [{ event, path, holds: 'key', key: { pk: row.pk, sk: row.sk }, write: putCanceled(call, row) }]
  if (place === undefined) return [put(row, content.key === undefined ? 'own' : 'key')]
  const own = put(row, content.sequence === 'auto' ? 'number' : 'own')
  const keyRow = buildKeyRow(call, draft, place.sequence)
  return keyRow === undefined ? [own] : [own, put(keyRow, 'key')]
}

/** The pending row of an event. */
export function buildRow(
  call: Pick<Call, 'created' | 'region' | 'delivery'>,
  { event, path, id, dataText, hash, deliverAt }: Draft,
  place: Place | undefined,
): OutboxRow {
  const { created, region } = call
  const { source, type, key, group, headers, time = new Date(created).toISOString() } = event
  const parts = { id, source, type, time, headers, ...given({ key, group, sequence: place?.sequence }) }
  const text = encodeBody({ ...parts, dataText })
  const { pk, sk } = eventRowKey(parts)
  const row = {
    pk,
    sk,
    id,
    v: rowVersion({ pk, sk }),
    region,
    type,
    created,
    ...given({ hash: place === undefined ? hash : undefined, prev: place?.prev }),
    ...indexKeys({ pk, sk }, call, deliverAt),
  }
  const bytes = Buffer.byteLength(text)
  if (bytes > MAX_BODY_BYTES)
    throw invalidEvent(
      path,
      `has ${bytes} bytes as JSON. A message can have at most ${MAX_BODY_BYTES}. Store large data in S3, and put its address into the event`,
    )
  return { ...row, body: packBody(text, itemSize(marshalItem({ ...row, body: '' }))) }
}

/** The keys of a new row in the index. A worker may take the row at once. The sweeper first gives the relay time. */
function indexKeys(
  key: RowKey,
  { created, delivery }: Pick<Call, 'created' | 'delivery'>,
  deliverAt: number | undefined,
): { readonly shard: string; readonly due: number } {
  if (deliverAt !== undefined) return { shard: waitingShard(key), due: deliverAt }
  if (delivery === 'worker') return { shard: workerShard(key), due: created }
  return { shard: pendingShard(key), due: created + GRACE_MS }
}

function buildKeyRow({ created }: Call, { event, id, hash }: Draft, sequence: number): KeyRow | undefined {
  const { source, key, group } = event
  if (key === undefined || hash === undefined || group === undefined) return undefined
  const expires = Math.ceil(created / 1000) + KEEP_KEY_SECONDS
  const at = rowKey({ source, key })
  return { ...at, id, v: rowVersion(at), created, hash, group, sequence, expires }
}

/** Replaces the row that a cancel has left. The event is now stored, and is never sent. */
function putCanceled({ tableName, created }: Call, { shard: _, due: __, ...row }: OutboxRow): InternalWrite {
  const expires = Math.ceil(created / 1000) + KEEP_CANCELED_SECONDS
  return {
    Put: {
      TableName: tableName,
      Item: { ...row, canceled: row.id, expires },
      ConditionExpression: 'attribute_not_exists(#id)',
      ExpressionAttributeNames: { '#id': 'id' },
      ReturnValuesOnConditionCheckFailure: 'ALL_OLD',
    },
  }
}

/**
 * Cancels an event. If it is not written yet, this leaves a row without an `id`, so that a request that arrives late
 * cannot write the event as waiting.
 *
 * The sweeper may fire the event at the same time. Only the first of the two writes succeeds:
 *
 *     sweeper first: fires (t# → p#) ────▶ the cancel is refused: too late
 *     cancel first:  t# → canceled ──────▶ the sweeper's write is refused
 */
function cancelRow({ cancels, id, created, tableName }: Call, n: number): RowAction {
  const key = rowKey(cancels[n] as EventKey)
  const names = ['canceled', 'expires', 'v', 'created', 'shard', 'due']
  const write = {
    Update: {
      TableName: tableName,
      Key: key,
      UpdateExpression:
        'SET #canceled = :call, #expires = :expires, #v = if_not_exists(#v, :v), #created = if_not_exists(#created, :now) REMOVE #shard, #due',
      ConditionExpression: 'attribute_not_exists(pk) OR begins_with(#shard, :waiting) OR attribute_exists(#canceled)',
      ExpressionAttributeNames: Object.fromEntries(names.map((name) => [`#${name}`, name])),
      ExpressionAttributeValues: {
        ':call': id,
        ':expires': Math.ceil(created / 1000) + KEEP_CANCELED_SECONDS,
        ':v': rowVersion(key),
        ':now': created,
        ':waiting': WAITING,
      },
      ReturnValuesOnConditionCheckFailure: 'ALL_OLD',
    },
  } as const
  return { cancel: n, path: `cancels[${n}]`, holds: 'cancel', key, write }
}

function freeNumber(tableName: string, key: RowKey): RowAction {
  const write = {
    ConditionCheck: {
      TableName: tableName,
      Key: key,
      ConditionExpression: 'attribute_not_exists(pk)',
      ReturnValuesOnConditionCheckFailure: 'ALL_OLD',
    },
  } as const
  return { holds: 'number', key, write }
}

/** The result if the attempt was applied. */
export function committed(call: Call, attempt: Attempt): { readonly status: 'committed' } & CommitResult {
  const { places, findings } = attempt
  const events = call.draftOf.map(({ draft, twin }) => {
    const before = findings.stored.get(draft)
    if (before !== undefined) return { ...before, inserted: false }
    const { sequence } = places[draft] ?? {}
    const id = call.drafts[draft]?.id ?? ''
    return sequence === undefined ? { id, inserted: !twin } : { id, inserted: !twin, sequence }
  })
  return { status: 'committed', events, tooLate: call.cancels.filter((_, n) => findings.tooLate.has(n)) }
}

/** The result if an earlier call did this work. Events without a key cannot be found, so they have no id here. */
export function duplicate(call: Call, findings: Findings): { readonly status: 'duplicate' } & CommitResult {
  const events = call.draftOf.map(({ draft }) => ({ ...findings.stored.get(draft), inserted: false }))
  return { status: 'duplicate', events, tooLate: call.cancels.filter((_, n) => findings.tooLate.has(n)) }
}
