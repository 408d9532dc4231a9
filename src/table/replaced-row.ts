import type { AttributeValue, UpdateItemCommandInput } from '@aws-sdk/client-dynamodb'
import { asUpdate } from '../aws/update.ts'
import { sha256 } from '../event/event.ts'
import { type Attribute, identify, keyOf, type RowImage, textOf } from './read-row.ts'
import { isOrderedKey, itemKey, type RowKey, rowKey, rowState, rowVersion } from './row.ts'
import { pendingFrom } from './transitions.ts'

/*
 * On a global table, two Regions can take the same number of a group at once. Both transactions succeed, and then the
 * later write replaces the other:
 *
 *     Region A: writes 7a ─────────────────── 7b arrives: 7a is only in the old image of this stream record
 *     Region B:      writes 7b ── replicates ─┘
 */

/** An event that was not relayed when its row was replaced. `key`: its new place, outside of its group. */
export type ReplacedRow = { readonly id: string; readonly key: RowKey; readonly image: RowImage }

/** Undefined unless the change replaced a row of these Regions that still had to be sent or redriven. Never throws. */
export function readReplaced(before: RowImage, after: RowImage, regions: ReadonlySet<string>): ReplacedRow | undefined {
  const key = keyOf(before)
  const region = textOf(before['region']) ?? ''
  const isOpen = textOf(before['shard']) !== undefined && before['forgotten'] === undefined
  if (key === undefined || !isOrderedKey(key) || !isOpen) return undefined
  if (!regions.has(region) || textOf(after['region']) === region) return undefined
  const { id: own, derivedId, source } = identify(before, key)
  if (!derivedId && own === identify(after, key).id) return undefined
  // An id that is derived from the key is the same in both Regions, and a queue would drop one of the two events.
  const id = derivedId ? sha256(`${own}|${region}`) : own
  return { id, image: before, key: source === undefined ? { pk: `K#${id}`, sk: '-' } : rowKey({ source, key: id }) }
}

/** Stores the row at its new place, in the state that it had. It is an update, because the relay may not put items. */
export function restoreUpdate(tableName: string, { id, key, image }: ReplacedRow, at: number): UpdateItemCommandInput {
  const { pk: _pk, sk: _sk, prev: _prev, ahead: _ahead, ...kept } = image
  const attributes = Object.entries({
    ...kept,
    id: { S: id },
    ...(kept['v'] === undefined ? {} : { v: { N: String(rowVersion(key)) } }),
    ...(rowState(textOf(kept['shard'])) === 'pending' ? pendingFrom(key, at) : {}),
  })
  const set = Object.fromEntries(attributes.map(([name, value]) => [name, forSdk(value)]))
  return asUpdate(tableName, itemKey(key), { set, expect: { pk: undefined } })
}

function forSdk(attribute: Attribute): AttributeValue {
  return typeof attribute.B === 'string' ? { B: Buffer.from(attribute.B, 'base64') } : (attribute as AttributeValue)
}
