import type { AttributeValue, UpdateItemCommandInput } from '@aws-sdk/client-dynamodb'
import { asUpdate } from '../aws/update.ts'
import { sha256 } from '../event/event.ts'
import { type Attribute, eventIdentityOf, keyOf, type RegionFilter, type RowImage, textOf } from './read-row.ts'
import { isOrderedKey, itemKey, type RowKey, rowKey, rowState, rowVersion } from './row.ts'
import { pendingFrom } from './transitions.ts'

/*
 * On a global table, two Regions can concurrently assign the same sequence number in a group. Both transactions
 * succeed, and replication then overwrites the earlier row (last writer wins):
 *
 *     Region A: writes 7a ─────────────────── 7b arrives: 7a is only in the old image of this stream record
 *     Region B:      writes 7b ── replicates ─┘
 */

/**
 * An unsent event whose row was overwritten by replication from another Region. `key` is the new primary key under
 * which it is restored, outside its group.
 */
export type ReplacedRow = { readonly id: string; readonly key: RowKey; readonly image: RowImage }

/**
 * Detects from a stream record that global table replication has overwritten an unsent event, and returns that event so
 * that it can be restored. The old image must be a pending or dead row of a group, written in one of `regions`. Returns
 * undefined for any other change. Never throws.
 */
export function readReplaced(before: RowImage, after: RowImage, regions: RegionFilter): ReplacedRow | undefined {
  const key = keyOf(before)
  const region = textOf(before['region']) ?? ''
  const isOpen = textOf(before['shard']) !== undefined && before['forgotten'] === undefined
  if (key === undefined || !isOrderedKey(key) || !isOpen) return undefined
  if (!regions.has(region) || textOf(after['region']) === region) return undefined

  const { id: own, derivedId, source } = eventIdentityOf(before, key)
  if (!derivedId && own === eventIdentityOf(after, key).id) return undefined

  // If a row has no stored event id, the id is derived from its primary key. The overwritten event and the event that
  // replaced it would then have the same id. Mix in the Region, so that SQS does not drop the restored event as a
  // duplicate.
  const id = derivedId ? sha256(`${own}|${region}`) : own
  return { id, image: before, key: source === undefined ? { pk: `K#${id}`, sk: '-' } : rowKey({ source, key: id }) }
}

/** The attributes of a `KeyRow` that no unsent row of a group has. */
const KEY_ROW_ONLY = ['group', 'sequence', 'expires']

/**
 * Builds the write that restores an overwritten row under its new key, in its previous state. It uses `UpdateItem`,
 * because the relay has no permission for `PutItem`.
 */
export function restoreUpdate(tableName: string, { id, key, image }: ReplacedRow, at: number): UpdateItemCommandInput {
  const { pk: _pk, sk: _sk, prev: _prev, ahead: _ahead, ...kept } = image
  const attributes = Object.entries({
    ...kept,
    id: { S: id },
    ...(kept['v'] === undefined ? {} : { v: { N: String(rowVersion(key)) } }),
    ...(rowState(textOf(kept['shard'])) === 'pending' ? pendingFrom(key, at) : {}),
  })
  const set = Object.fromEntries(attributes.map(([name, value]) => [name, forSdk(value)]))
  if (kept['v'] === undefined || KEY_ROW_ONLY.some((name) => name in kept))
    return asUpdate(tableName, itemKey(key), { set, expect: { pk: undefined } })

  // A fired timer without a key has left a `KeyRow` under its id. The restored row takes its place.
  const condition = 'attribute_not_exists(#pk) OR (#id = :id AND attribute_exists(#sequence))'
  return asUpdate(tableName, itemKey(key), { set, remove: KEY_ROW_ONLY, condition })
}

function forSdk(attribute: Attribute): AttributeValue {
  return typeof attribute.B === 'string' ? { B: Buffer.from(attribute.B, 'base64') } : (attribute as AttributeValue)
}
