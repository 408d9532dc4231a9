import { TransactWriteItemsCommand, type Update } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../aws/marshal.ts'
import { asUpdate, type Change } from '../aws/update.ts'
import { jitter } from '../base/backoff.ts'
import { classifyError } from '../outbox/failures/classify-error.ts'
import { type Hold, holdKey, type Item, type ItemKey, type LedgerTable, positionKey, tombstoneKey } from './items.ts'
import { FOREVER, type LedgerKey } from './ledger-row.ts'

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
  /** The attributes of `expect` that may also be missing. */
  readonly mayLack?: readonly string[]
}

/** Longer than a message can stay in a queue and its dead-letter queue together. */
export const KEEP_SECONDS = 30 * 86_400

export const seconds = (ms: number): number => Math.floor(ms / 1000)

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

const MAX_TRIES = 5

/**
 * Applies all changes or none. False: a condition failed, perhaps because an earlier request of this call was applied.
 * Read again, and decide again. Retries conflicts and throttling, then rejects with the error of the AWS SDK.
 */
export async function transact(
  { client, tableName, clock }: LedgerTable,
  changes: readonly ItemChange[],
  inOtherTables: readonly Update[] = [],
): Promise<boolean> {
  const updates = [...changes.map((change) => toUpdate(tableName, change)), ...inOtherTables]
  const TransactItems = updates.map((Update) => ({ Update }))
  for (let tries = 1; ; tries++) {
    try {
      await client.send(new TransactWriteItemsCommand({ TransactItems }))
      return true
    } catch (error) {
      const { kind, reasons = [] } = classifyError(error, updates.length)
      if (reasons.some(({ code }) => code === 'ConditionalCheckFailed')) return false
      if ((kind !== 'cancelled' && kind !== 'busy') || tries === MAX_TRIES) throw error
      await clock.sleep(jitter(tries, clock.random))
    }
  }
}

export function toUpdate(tableName: string, { key, ...change }: ItemChange): Update {
  return asUpdate(tableName, marshalItem(key), marshalChange(change))
}

/** Converts the values of a change to DynamoDB's own form. */
export function marshalChange({ set, expect = {}, mayLack = [] }: Omit<ItemChange, 'key'>): Change {
  const remove = Object.keys(set).filter((name) => set[name] === undefined)
  const stored = marshalItem(expect)
  return {
    set: marshalItem(set),
    remove,
    mayLack,
    expect: Object.fromEntries(Object.keys(expect).map((name) => [name, stored[name]])),
  }
}
