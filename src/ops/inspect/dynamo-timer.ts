import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import type { TimerKey } from '../../event/event.ts'
import { checkName } from '../../event/validate.ts'
import { invalidSetting } from '../../options.ts'
import { itemKey } from '../../table/row.ts'
import { timerRowKey } from '../../table/timer-row.ts'
import type { OutboxSystem } from '../system.ts'
import type { EventRef } from './find-event.ts'

/** The event to which a timer was last set, also if it was cleared since. Undefined if none is remembered. */
export async function findTimer(
  { dynamo, outboxTable }: OutboxSystem,
  { source, timer }: TimerKey,
): Promise<EventRef | undefined> {
  if (outboxTable === undefined) throw invalidSetting('outboxTable', 'must be set: timers are stored in it')
  const Key = itemKey(timerRowKey({ source: checkName('source', source, 'source'), timer: checkName('timer', timer) }))
  const { Item } = await dynamo.send(new GetItemCommand({ TableName: outboxTable, Key, ConsistentRead: true }))
  const key = Item?.['eventKey']?.S
  return key === undefined ? undefined : { source, key, exact: true }
}
