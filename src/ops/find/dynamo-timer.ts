import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { invalidSetting } from '../../base/options.ts'
import { decodeBody } from '../../event/codec.ts'
import type { TimerKey } from '../../event/event.ts'
import { checkName } from '../../event/validate.ts'
import { itemKey, rowKey } from '../../table/row.ts'
import { timerRowKey } from '../../table/timer-row.ts'
import { readRow } from '../store/dynamo-outbox-rows.ts'
import { checkSystem, type OutboxSystem } from '../system.ts'
import { type EventRef, readKnown } from './find-event.ts'

/**
 * The event to which a timer was last set, also if it was cleared since. Undefined if none is remembered.
 *
 * The pointer outlives the event's row, and then another event can take the key. `expired`: that has happened, and
 * the pointer has no id because it was cleared.
 */
export async function findTimer(
  system: OutboxSystem,
  { source, timer }: TimerKey,
): Promise<EventRef | 'expired' | undefined> {
  const checked = checkSystem('show', system)
  const { dynamo, outboxTable } = checked
  if (outboxTable === undefined) throw invalidSetting('outboxTable', 'must be set: timers are stored in it')
  const Key = itemKey(timerRowKey({ source: checkName('source', source, 'source'), timer: checkName('timer', timer) }))
  const { Item } = await dynamo.send(new GetItemCommand({ TableName: outboxTable, Key, ConsistentRead: true }))
  const key = Item?.['eventKey']?.S
  if (key === undefined) return undefined
  const byKey = { source, key, exact: true }
  const row = await readRow(checked, rowKey({ source, key }))
  const id = Item?.['eventId']?.S
  if (id !== undefined) return row?.summary.id === id ? byKey : { id }
  if (row === undefined) {
    // An event without a key is stored under its id.
    const { names } = await readKnown(checked, key)
    return names?.source === source && names.key === undefined ? { id: key } : byKey
  }
  const decoded = decodeBody(row.body ?? '')
  return decoded.ok && decoded.event.timer !== timer ? 'expired' : byKey
}
