import { OutboxError } from '../../base/errors.ts'
import { isText } from '../../base/members.ts'
import { invalidSetting } from '../../base/options.ts'
import { LONGEST_CALL_MS } from '../../base/time-budget.ts'
import { searchIndex } from '../../ops/find/search.ts'
import { readRow } from '../../ops/store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { createRelay } from '../../relay/relay.ts'
import { type RelayOptions, wireRelay } from '../../relay/run.ts'
import { itemKey } from '../../table/row.ts'

const NOT_SCHEDULED = 'This event is not scheduled. It may have been sent, canceled or rescheduled in the meantime.'

/**
 * Sends a scheduled event before its time. It fires the row with the relay's own conditional write, instead of sending a
 * copy. So a recurring timer keeps one chain, and only one of this call and a concurrent cancellation succeeds.
 *
 * Throws `INVALID_USE` if the event is not scheduled. If the send fails after the write, the sweeper sends the event.
 */
export async function sendNow(system: CheckedSystem, relay: RelayOptions, id: string): Promise<void> {
  if (!isText(id)) throw invalidSetting('id', 'must be the id of a scheduled event')
  const listed = (await searchIndex(system, (entry) => (entry.id ?? id) === id)).find((one) => one.id === id)
  const row = listed && (await readRow(system, listed))
  if (row?.summary.id !== id || row.summary.state !== 'waiting') throw new OutboxError('INVALID_USE', NOT_SCHEDULED)

  const { pk, sk, shard } = row.summary
  const { store, clock } = await wireRelay('dev', relay)()
  const expected = { pk, sk, shard, storedId: row.storedId }
  const [answer] = await store.fire([expected], clock.now(), AbortSignal.timeout(LONGEST_CALL_MS))
  if (answer === 'stale') throw new OutboxError('INVALID_USE', NOT_SCHEDULED)
  if (answer !== 'written') throw new OutboxError('UNAVAILABLE', 'The database did not accept the change. Try again.')

  // The stream invokes the relay only for new rows.
  const record = { eventName: 'INSERT', dynamodb: { Keys: itemKey(expected), SequenceNumber: '1' } } as const
  await createRelay(relay)({ Records: [record] })
}
