import { OutboxError } from '../../base/errors.ts'
import { isText } from '../../base/members.ts'
import { invalidSetting } from '../../base/options.ts'
import { LONGEST_CALL_MS } from '../../base/time-budget.ts'
import { searchIndex } from '../../ops/find/search.ts'
import { readRow } from '../../ops/store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../../ops/system.ts'
import { tryToJoin } from '../../relay/join-group.ts'
import { createRelay } from '../../relay/relay.ts'
import { beginRun, type RelayOptions, wireRelay } from '../../relay/run.ts'
import { groupOfTimer } from '../../table/grouped-timer.ts'
import { itemKey } from '../../table/row.ts'

const NOT_SCHEDULED = 'This event is not scheduled. It may have been sent, canceled or rescheduled in the meantime.'
const NOT_ACCEPTED = 'The database did not accept the change. Try again.'
const CANNOT_JOIN = 'This timer cannot join its group, so it has become a dead letter.'
const RUN_MS = 4 * LONGEST_CALL_MS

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
  if (row?.summary.id !== id || row.summary.state !== 'scheduled') throw new OutboxError('INVALID_USE', NOT_SCHEDULED)

  const { pk, sk, shard } = row.summary
  const deps = await wireRelay('dev', relay)()
  const { store, clock } = deps
  const expected = { pk, sk, shard, storedId: row.storedId }
  const [image = {}] = await store.readRows([expected], AbortSignal.timeout(LONGEST_CALL_MS), 'consistent')
  const group = groupOfTimer(expected, image)
  if (group !== undefined) {
    // The timer becomes a new row of its group, which the stream brings to the relay.
    const { status } = await tryToJoin(beginRun(deps, RUN_MS), group, [{ ...expected, due: clock.now(), image }])
    if (status === 'fired') return
    if (status === 'stale') throw new OutboxError('INVALID_USE', NOT_SCHEDULED)
    if (status === 'dead') throw new OutboxError('INVALID_USE', CANNOT_JOIN)
    throw new OutboxError('UNAVAILABLE', NOT_ACCEPTED)
  }

  const [answer] = await store.fire([expected], clock.now(), AbortSignal.timeout(LONGEST_CALL_MS))
  if (answer === 'stale') throw new OutboxError('INVALID_USE', NOT_SCHEDULED)
  if (answer !== 'written') throw new OutboxError('UNAVAILABLE', NOT_ACCEPTED)

  // The stream invokes the relay only for new rows.
  const record = { eventName: 'INSERT', dynamodb: { Keys: itemKey(expected), SequenceNumber: '1' } } as const
  await createRelay(relay)({ Records: [record] })
}
