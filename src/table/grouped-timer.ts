import type { AttributeValue, TransactWriteItemsCommandInput, Update } from '@aws-sdk/client-dynamodb'
import { asUpdate } from '../aws/update.ts'
import { withPosition } from '../event/codec.ts'
import { type ExpectedRow, guardedUpdate } from './guard.ts'
import { bodyOf, numberOf, type RowImage, textOf } from './read-row.ts'
import { type Group, itemKey, KEEP_KEY_SECONDS, packBody, type RowKey, rowKey, rowNames, rowVersion } from './row.ts'
import { MARK_BYTES } from './sent.ts'
import { pendingFrom } from './transitions.ts'

/*
 * A timer with a group waits under its key, like any scheduled event. Firing it moves the event to the end of its group,
 * and leaves a `KeyRow` that points there:
 *
 *     scheduled   K#shop/key  -   shard t#3, group, body
 *
 *     fired       K#shop/key  -   group, sequence 8
 *                 G#shop/17   8   shard p#41, prev 7, body with group and sequence
 */

/** A scheduled row as it was read. `due` is its time in epoch milliseconds. */
export type ScheduledRow = ExpectedRow & { readonly due: number; readonly image: RowImage }

export type GroupedTimer = ScheduledRow & Group

/** Timers of one group, and the sequence numbers that they take in it. `at` is in epoch milliseconds. */
export type Joining = Group & {
  readonly timers: readonly ScheduledRow[]
  /** The first timer's sequence number. */
  readonly next: number
  /** The group's highest sequence number so far, or 0. */
  readonly highest: number
  /** Other sequence numbers that must be unused. */
  readonly others: readonly number[]
  readonly at: number
}

/** Returns the group that a scheduled row joins when it fires. Other programs may use `group` for something else. */
export function groupOfTimer(key: RowKey, { group, v, id }: RowImage): Group | undefined {
  const names = rowNames(key)
  const name = textOf(group)
  const isOwnFormat = numberOf(v) === rowVersion(key) && textOf(id) !== undefined
  if (names === undefined || !('key' in names) || !name || !isOwnFormat) return undefined
  return { source: names.source, group: name }
}

/** A timer takes two of a transaction's 100 actions, and around midnight UTC one more is needed. */
const MAX_TIMERS = 49
/**
 * A partition takes 1,000 write units a second. A transaction that needs all of them at once may be throttled for as
 * long as the relay marks the group's earlier rows. This limit also keeps it far below 4 MB.
 */
const MAX_WRITE_UNITS = 500
/** An estimate of the size of a row without its body. */
const ROW_BYTES = 300

/**
 * Estimates the write units that these timers cost in their group's partition: for each KB of a row, two in the
 * transaction, and one when the row is marked as relayed.
 */
export function groupWriteUnits(timers: readonly ScheduledRow[]): number {
  const sizes = timers.map(({ image: { body } }) => ROW_BYTES + Buffer.byteLength(body?.S ?? body?.B ?? ''))
  return sizes.reduce((sum, bytes) => sum + 3 * Math.ceil(bytes / 1024), 0)
}

/** Returns the timers for the next transaction, and at least one. */
export function firstTransaction<Timer extends ScheduledRow>(timers: readonly Timer[]): readonly Timer[] {
  const fitting: Timer[] = []
  let units = 0
  for (const timer of timers.slice(0, MAX_TIMERS)) {
    units += groupWriteUnits([timer])
    if (units > MAX_WRITE_UNITS && fitting.length > 0) break
    fitting.push(timer)
  }
  return fitting
}

/**
 * Builds the transaction that fires timers of one group. Its actions are those on the scheduled rows, then those on the
 * new rows, both in the order of `timers`, and then the checks of `others`.
 *
 * A cancel, `forget`, another firing and a repeat after a lost response each fail the condition on a scheduled row. A
 * producer of the group fails the condition on a new row.
 */
export function joinTransaction(tableName: string, joining: Joining): TransactWriteItemsCommandInput {
  const { source, group, timers, next, others, at } = joining
  const expires = number(Math.ceil(at / 1000) + KEEP_KEY_SECONDS)
  const toKeyRow = (timer: ScheduledRow, n: number): Update =>
    guardedUpdate(tableName, timer, {
      set: { sequence: number(next + n), expires },
      remove: ['shard', 'due', 'body', 'type', 'region'],
    })
  const updates = [...timers.map(toKeyRow), ...timers.map(({ image }, n) => newRow(tableName, joining, image, n))]

  const checks = others.map((sequence) => ({
    TableName: tableName,
    Key: itemKey(rowKey({ source, group, sequence })),
    ConditionExpression: 'attribute_not_exists(pk)',
  }))
  return {
    TransactItems: [...updates.map((Update) => ({ Update })), ...checks.map((ConditionCheck) => ({ ConditionCheck }))],
  }
}

/** Builds the `n`th timer's row in the group. It is an `Update`, because the relay has no permission for `PutItem`. */
function newRow(tableName: string, { source, group, next, highest, at }: Joining, image: RowImage, n: number): Update {
  const sequence = next + n
  const key = rowKey({ source, group, sequence })
  const copied = ['id', 'type', 'region'].flatMap((name) => (image[name] ? [[name, image[name]]] : []))
  const set: Record<string, AttributeValue> = {
    ...Object.fromEntries(copied),
    ...pendingFrom(key, at),
    v: number(rowVersion(key)),
    created: number(at),
    prev: number(n === 0 ? highest : sequence - 1),
  }

  // An unreadable body becomes an empty one, so the relay makes the new row a dead letter, as for any malformed row.
  const text = withPosition(bodyOf(image['body']) ?? '', group, sequence)
  const body = packBody(text, Buffer.byteLength(JSON.stringify([key, set])) + MARK_BYTES)
  const stored = typeof body === 'string' ? { S: body } : { B: body }
  return asUpdate(tableName, itemKey(key), { set: { ...set, body: stored }, expect: { pk: undefined } })
}

function number(value: number): AttributeValue {
  return { N: String(value) }
}
