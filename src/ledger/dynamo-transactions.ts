import { TransactWriteItemsCommand, type Update } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../aws/marshal.ts'
import { jitter } from '../backoff.ts'
import { sha256 } from '../event/event.ts'
import { classifyError } from '../outbox/failures/classify-error.ts'
import { readRows } from './dynamo-reads.ts'
import {
  type Hold,
  holdKey,
  type Item,
  type ItemKey,
  type LedgerTable,
  partKey,
  positionKey,
  rowKey,
  tombstoneKey,
} from './items.ts'
import { FOREVER, type LedgerKey, type LedgerRow, NEVER } from './ledger-row.ts'
import { type Letter, packLetter } from './letter.ts'
import { letterPlace, OPEN_KEYS, openKeys } from './open-index.ts'
import { PARKED, reopened } from './row-changes.ts'

/**
 * A change of one item. It is always sent as an update, because a consumer's role may allow nothing else. To delete an
 * item is to empty it and let it expire.
 */
export type ItemChange = {
  readonly key: ItemKey
  /** The new values. Undefined removes an attribute. */
  readonly set: Item
  /** The condition: these attributes have these values. Undefined: the attribute does not exist. */
  readonly expect?: Item
}

/** A row as it was read, which is the condition of its change. `parts`: of its letter, if the row does not say. */
type Found = LedgerKey & { readonly row?: LedgerRow | undefined; readonly parts?: number | undefined }

/** Longer than a message can stay in a queue and its dead-letter queue together. */
const KEEP_SECONDS = 30 * 86_400

const seconds = (ms: number): number => Math.floor(ms / 1000)
const nextToken = (row: LedgerRow | undefined, now: number): string => sha256(`${row?.token} ${now}`).slice(0, 32)
const removed = (...names: readonly string[]): Item => Object.fromEntries(names.map((name) => [name, undefined]))

/** How long the consumer that wrote this row keeps its rows, in seconds. */
function keepOf(row: LedgerRow | undefined): number {
  if (row?.keep !== undefined) return row.keep
  return row === undefined || row.expires === FOREVER
    ? KEEP_SECONDS
    : Math.max(KEEP_SECONDS, row.expires - seconds(row.changed))
}

/** A letter is stored without a new token, so the condition names it too. */
function changeRow({ row, ...key }: Found, set: Item): ItemChange {
  return { key: rowKey(key), set, expect: { token: row?.token, status: row?.status, letter: row?.letter } }
}

function emptyParts(found: Found, now: number): readonly ItemChange[] {
  const set = { ...removed('data', 'letter', 'event', 'queue', 'since', ...OPEN_KEYS), expires: seconds(now) }
  const length = Math.max(found.parts ?? 0, found.row?.letter ?? 0)
  return Array.from({ length }, (_, n) => ({ key: partKey(found, n), set }))
}

type Storing = {
  /** Its place in the index, unless the row has one. */
  readonly place: string
  /** More changes of the row. If there is no row, all its attributes. */
  readonly set?: Item
  readonly now: number
}

/** Stores a letter, and keeps its row from expiring. The transaction fails if the event is forgotten. */
export function storeLetter(
  found: Found,
  letter: Letter,
  { place: newPlace, set = {}, now }: Storing,
): readonly ItemChange[] {
  const { row } = found
  const parts = packLetter(letter)
  const place = row?.openKey ?? newPlace
  const listed = {
    letter: parts.length,
    event: set['event'] ?? row?.event,
    since: set['since'] ?? row?.since ?? now,
    queue: letter.queueArn.split(':').at(-1),
  }
  const first = { ...listed, ...openKeys('dead', letterPlace(place)) }
  return [
    changeRow(found, { keep: keepOf(row), ...set, ...listed, ...openKeys('dead', place), expires: FOREVER }),
    ...parts.map((data, n) => ({ key: partKey(found, n), set: { data, expires: FOREVER, ...(n === 0 && first) } })),
    ...emptyParts(found, now).slice(parts.length),
    { key: tombstoneKey(found.id), set: { expires: seconds(now) }, expect: { forgotten: undefined } },
  ]
}

/** Empties the letter of a row that is done. The row leaves its hold, and expires again. */
function dropLetter(found: Found, now: number, set: Item = {}): readonly ItemChange[] {
  const gone = removed('letter', 'queue', 'keep', 'hold', 'position', 'again', ...OPEN_KEYS)
  return [changeRow(found, { ...gone, expires: seconds(now) + keepOf(found.row), ...set }), ...emptyParts(found, now)]
}

/** For a row that is done: empties its letter, or parks it again if a replay has given it a later position. */
export function finishLetter(found: Found, now: number): readonly ItemChange[] {
  const { row } = found
  if (row?.again === undefined || row.position === undefined || row.again.position <= row.position)
    return dropLetter(found, now)
  const { position, openKey } = row.again
  const state = { ...reopened(row, now), ...PARKED, token: nextToken(row, now), changed: now, expires: FOREVER }
  return [changeRow(found, { ...state, position, again: undefined, since: now, ...openKeys('dead', openKey) })]
}

type Closing = { readonly as: NonNullable<LedgerRow['closed']>; readonly now: number; readonly set?: Item }

/**
 * Ends a row without its handler, and empties its letter. The new token stops a process that is running the handler.
 * The next round stops the copy in the dead-letter queue. Only `discarded` keeps the texts of errors: the new id of a
 * `moved` event would not lead `forget` to them.
 */
export function closeRow(found: Found, { as, now, set }: Closing): readonly ItemChange[] {
  const { row } = found
  return dropLetter(found, now, {
    ...(row === undefined && { lease: 0, attempts: 0, runs: 0, due: 0 }),
    // Without a row, the round of the copy is not known. It is earlier than now.
    ...(row?.status !== 'done' && {
      status: 'done',
      closed: as,
      token: nextToken(row, now),
      round: row ? row.round + 1 : now,
      changed: now,
    }),
    ...(as !== 'discarded' && removed('failure', 'errors')),
    ...set,
  })
}

/** Marks an event as forgotten, so that no letter of it is stored any more. `undelivered`: it must not run either. */
export function tombstone(id: string, now: number, undelivered = false): readonly ItemChange[] {
  return [
    {
      key: tombstoneKey(id),
      set: { forgotten: now, ...(undelivered && { undelivered }), expires: seconds(now) + KEEP_SECONDS },
    },
  ]
}

/** Changes a hold if it is still as it was read. An empty hold expires. */
export function changeHold(hold: Hold, change: Partial<Hold> & { readonly token: string }, now: number): ItemChange {
  const { id, ...next } = { ...hold, ...change }
  const expires = next.head < next.tail ? FOREVER : seconds(now) + KEEP_SECONDS
  return { key: holdKey(id), set: { ...next, expires }, expect: { token: hold.token } }
}

/** Puts an event at a position of a hold, or frees the position. */
export function setPosition(hold: Hold, position: number, event: LedgerKey | undefined, now: number): ItemChange {
  const expires = event === undefined ? seconds(now) : FOREVER
  return { key: positionKey(hold.id, position), set: { id: event?.id, name: event?.name, expires } }
}

/** Ends the wait of a row for its next attempt. False if it does not wait. */
export async function makeDue(table: LedgerTable, key: LedgerKey): Promise<boolean> {
  const [row] = await readRows(table, [key])
  if (row?.status !== 'failed' || row.due === NEVER) return false
  return transact(table, [changeRow({ ...key, row }, { due: Math.min(row.due, table.clock.now()) })])
}

const MAX_TRIES = 5

/**
 * Applies all changes or none. False: a condition failed, perhaps because an earlier request of this call was applied.
 * Read again, and decide again. Retries conflicts and throttling, then rejects with the error of the AWS SDK.
 */
export async function transact(
  { client, tableName, clock }: LedgerTable,
  changes: readonly ItemChange[],
): Promise<boolean> {
  const TransactItems = changes.map((change) => ({ Update: toUpdate(tableName, change) }))
  for (let tries = 1; ; tries++) {
    try {
      await client.send(new TransactWriteItemsCommand({ TransactItems }))
      return true
    } catch (error) {
      const { kind, reasons = [] } = classifyError(error, changes.length)
      if (reasons.some(({ code }) => code === 'ConditionalCheckFailed')) return false
      if ((kind !== 'cancelled' && kind !== 'busy') || tries === MAX_TRIES) throw error
      await clock.sleep(jitter(tries, clock.random))
    }
  }
}

export function toUpdate(tableName: string, { key, set, expect = {} }: ItemChange): Update {
  const sets = Object.keys(set).filter((name) => set[name] !== undefined)
  const removes = Object.keys(set).filter((name) => set[name] === undefined)
  const clauses = [
    ...(sets.length === 0 ? [] : [`SET ${sets.map((name) => `#${name} = :${name}`).join(', ')}`]),
    ...(removes.length === 0 ? [] : [`REMOVE ${removes.map((name) => `#${name}`).join(', ')}`]),
  ]
  const conditions = Object.entries(expect).map(([name, value]) =>
    value === undefined ? `attribute_not_exists(#${name})` : `#${name} = :old_${name}`,
  )
  const bound = (prefix: string, item: Item): Item =>
    Object.fromEntries(Object.entries(item).map(([name, value]) => [prefix + name, value]))
  const values = marshalItem({ ...bound(':', set), ...bound(':old_', expect) })
  return {
    TableName: tableName,
    Key: marshalItem(key),
    UpdateExpression: clauses.join(' '),
    ExpressionAttributeNames: Object.fromEntries(Object.keys({ ...set, ...expect }).map((name) => [`#${name}`, name])),
    ...(conditions.length > 0 && { ConditionExpression: conditions.join(' AND ') }),
    ...(Object.keys(values).length > 0 && { ExpressionAttributeValues: values }),
  }
}
