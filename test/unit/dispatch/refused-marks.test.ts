import { describe, expect, it } from 'vitest'
import { unorderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

const reason = 'AccessDenied: not authorized for …#…/…'
const warning = (fields: object) => ({ level: 'warn', message: 'rows could not be marked as relayed', fields })

describe('a failed statement in a PartiQL batch', () => {
  it('is logged once per request, with the row key redacted', async () => {
    const world = createRelayWorld()
    world.store.answerMarks(() => 'denied')
    await world.relay([unorderedRow('secret'), unorderedRow('secret-2')])
    expect(world.log).toEqual([warning({ marks: 2, reason })])
    expect(world.counts.get('markFailed')).toBe(2)
  })

  it('is logged for a transaction conflict only if the retries fail too', async () => {
    const world = createRelayWorld()
    world.store.disturbMarks('busy', 'busy')
    await world.relay([unorderedRow('a')])
    expect(world.log).toEqual([])
    world.store.answerMarks(() => 'busy')
    await world.relay([unorderedRow('b')])
    expect(world.log).toEqual([warning({ marks: 1, reason: 'TransactionConflict' })])
  })

  it("is logged if it was the sweeper's write to fire a timer", async () => {
    const world = createRelayWorld()
    world.store.put(unorderedRow('secret', { due: world.clock.now() - 5000, shard: 't#3' }))
    // The read of the row consumes the 'ok', so the write that fires the timer is denied.
    world.store.disturbMarks('ok', 'denied')
    await world.sweep()
    expect(world.log.map(({ fields }) => fields)).toContainEqual({ rows: 1, reason })
  })
})
