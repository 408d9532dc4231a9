import { TransactWriteItemsCommand, type Update } from '@aws-sdk/client-dynamodb'
import { marshalItem } from '../../aws/marshal.ts'
import { asUpdate, type UpdateSpec } from '../../aws/update.ts'
import { jitter } from '../../base/backoff.ts'
import { classifyError } from '../../transaction/failures/classify-error.ts'
import {
  type Hold,
  holdKey,
  type Item,
  type ItemKey,
  type LedgerTable,
  positionKey,
  tombstoneKey,
} from '../format/items.ts'
import { type LedgerKey, NEVER_EXPIRES } from '../format/ledger-row.ts'
import type { BodyReference } from '../format/letter.ts'

/**
 * A change to one ledger item. It is always sent as an update, because a consumer's IAM role may not allow puts or
 * deletes. To delete an item, remove its attributes and set a TTL.
 */
export type ItemChange = {
  readonly key: ItemKey
  /** The new values. Undefined removes an attribute. */
  readonly set: Item
  /**
   * The condition of the write: each attribute must have the given value. An undefined value means that the attribute
   * must not exist.
   */
  readonly expect?: Item
  /** Relaxes `expect` for these attributes: the condition also passes if the attribute does not exist. */
  readonly mayLack?: readonly string[]
}

/** The default TTL of ledger items: longer than a message can stay in a queue and its DLQ combined. */
export const KEEP_SECONDS = 30 * 86_400

export const toSeconds = (ms: number): number => Math.floor(ms / 1000)

/**
 * Builds the write that marks an event as erased by `forget` (its tombstone). Consumers that see it do not save the
 * event's message in the ledger again. With `undelivered`, they also do not run handlers for the event.
 */
export function toTombstone(id: string, now: number, undelivered = false): readonly ItemChange[] {
  return [
    {
      key: tombstoneKey(id),
      set: { forgotten: now, ...(undelivered && { undelivered }), expires: toSeconds(now) + KEEP_SECONDS },
    },
  ]
}

/**
 * Builds an update of a `Hold`, the list in which a group's events wait behind a dead letter. The update is conditional
 * on the list being unchanged since it was read. An empty list gets a TTL.
 */
export function changeHold(hold: Hold, change: Partial<Hold> & { readonly token: string }, now: number): ItemChange {
  const { id, ...next } = { ...hold, ...change }
  const expires = next.head < next.tail ? NEVER_EXPIRES : toSeconds(now) + KEEP_SECONDS
  return { key: holdKey(id), set: { ...next, expires }, expect: { token: hold.token } }
}

/**
 * What a reader must fetch for a position, so that it can limit a page. `bytes` is the size of the handler's own stored
 * message, and is undefined if it is unknown. `body` is the shared body that the event was parked with.
 */
export type PositionSize = {
  readonly bytes?: number | undefined
  readonly body?: (BodyReference & { readonly bytes: number }) | undefined
}

/**
 * Builds the write that puts an event at a position in a hold. Without `event`, it clears the position. Only that removes
 * `body`, so whoever clears the position can delete the shared body, even if this handler has got its own copy since.
 */
export function setPosition(
  hold: Hold,
  position: number,
  event: LedgerKey | undefined,
  now: number,
  { bytes, body }: PositionSize = {},
): ItemChange {
  const key = positionKey(hold.id, position)
  if (event === undefined)
    return { key, set: { id: undefined, name: undefined, bytes: undefined, body: undefined, expires: toSeconds(now) } }
  return { key, set: { id: event.id, name: event.name, bytes, ...(body && { body }), expires: NEVER_EXPIRES } }
}

const MAX_TRIES = 5

/**
 * Applies the changes in one transaction. Retries conflicts and throttling a few times, then rejects with the AWS SDK's
 * error.
 *
 * Returns false if a condition failed. The caller should then reread the items: either another process changed them, or
 * our own write succeeded and its response was lost.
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
      if ((kind !== 'aborted' && kind !== 'busy') || tries === MAX_TRIES) throw error
      await clock.sleep(jitter(tries, clock.random))
    }
  }
}

export function toUpdate(tableName: string, { key, ...change }: ItemChange): Update {
  return asUpdate(tableName, marshalItem(key), marshalChange(change))
}

/** Marshals the values of a change to AttributeValues. */
export function marshalChange({ set, expect = {}, mayLack = [] }: Omit<ItemChange, 'key'>): UpdateSpec {
  const remove = Object.keys(set).filter((name) => set[name] === undefined)
  const stored = marshalItem(expect)
  return {
    set: marshalItem(set),
    remove,
    mayLack,
    expect: Object.fromEntries(Object.keys(expect).map((name) => [name, stored[name]])),
  }
}
