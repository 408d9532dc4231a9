import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { invalidSetting } from '../../base/options.ts'
import { decodeBody } from '../../event/codec.ts'
import type { TimerKey } from '../../event/event.ts'
import { checkName } from '../../event/validate.ts'
import { itemKey, rowKey } from '../../table/row.ts'
import { timerRowKey } from '../../table/timer-row.ts'
import { readRow } from '../store/dynamo-outbox-rows.ts'
import { checkSystem, type OutboxSystem } from '../system.ts'
import { type EventRef, readEventById } from './find-event.ts'

/**
 * Finds the event that a named timer last scheduled, even if the timer has since been cleared. Returns undefined if
 * there is no record of one.
 *
 * A cleared timer remembers only its event's idempotency key, and not the event id. Once the event's outbox row has
 * expired, an unrelated event can reuse that key. In that case this returns `expired`.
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
    // `key` may really be an event id, because an event without a key is stored under its id.
    const { names } = await readEventById(checked, key)
    return names?.source === source && names.key === undefined ? { id: key } : byKey
  }

  const decoded = decodeBody(row.body ?? '')
  return decoded.ok && decoded.event.timer !== timer ? 'expired' : byKey
}
