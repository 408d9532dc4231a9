import { describe, expect, it } from 'vitest'
import { unorderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/relay-world.ts'

const reason = 'AccessDenied: not authorized for …#…/…'
const warning = (fields: object) => ({ level: 'warn', message: 'rows could not be marked as relayed', fields })

describe('a statement that DynamoDB refuses inside HTTP 200', () => {
  it('is logged with its cause and without its key, once for all rows of a request', async () => {
    const world = createRelayWorld()
    world.store.answerMarks(() => 'denied')
    await world.relay([unorderedRow('secret'), unorderedRow('secret-2')])
    expect(world.log).toEqual([warning({ marks: 2, reason })])
    expect(world.counts.get('markFailed')).toBe(2)
  })

  it('is logged if the row stays busy, but not if a later try succeeds', async () => {
    const world = createRelayWorld()
    world.store.disturbMarks('busy', 'busy')
    await world.relay([unorderedRow('a')])
    expect(world.log).toEqual([])
    world.store.answerMarks(() => 'busy')
    await world.relay([unorderedRow('b')])
    expect(world.log).toEqual([warning({ marks: 1, reason: 'TransactionConflict' })])
  })

  it('is logged for a timer that cannot be fired', async () => {
    const world = createRelayWorld()
    world.store.put(unorderedRow('secret', { due: world.clock.now() - 5000, shard: 't#3' }))
    // The first fault is for the read.
    world.store.disturbMarks('ok', 'denied')
    await world.sweep()
    expect(world.log.map(({ fields }) => fields)).toContainEqual({ rows: 1, reason })
  })
})
