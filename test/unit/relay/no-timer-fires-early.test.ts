import { describe, expect, it } from 'vitest'
import { keyOfRow, unorderedRow } from '../../support/outbox-rows.ts'
import { createRelayWorld } from '../../support/setups/relay-world.ts'

/**
 * Creates a timer for each delay, in milliseconds. `early` collects the keys of timers that fire before they are due.
 */
function withTimers(delays: readonly number[], hasQueue: boolean) {
  const sent: { body: string }[] = []
  const world = createRelayWorld(hasQueue ? { hints: { wakeUp: async (message) => sent.push(message) } } : {})
  const start = world.clock.now()
  const timers = delays.map((ms) => unorderedRow(`in ${ms}`, { due: start + ms, shard: 't#3' }))
  const early: unknown[] = []
  world.queue.before = async () => {
    for (const timer of timers) {
      const isFired = world.store.get(keyOfRow(timer))?.['shard']?.S !== 't#3'
      if (isFired && world.clock.now() < Number(timer['due']?.N)) early.push(timer['pk']?.S)
    }
  }
  return { ...world, sent, timers, early }
}

describe.each([
  ['timers that are due within the same second', [100, 500, 900]],
  ['timers that are written in reverse order of their due times', [900, 100]],
  ['upcoming timers in a batch with an overdue timer', [-5000, 1, 999]],
])('%s', (_, delays) => {
  it('do not fire early if their delayed SQS message arrives too soon', async () => {
    const world = withTimers(delays, true)
    await world.relay(world.timers)
    await world.relayRecords(world.sent)
    expect(world.early).toEqual([])
    expect(world.queue.accepted.length).toEqual(delays.length)
  })

  it('are not fired early by the sweeper', async () => {
    const world = withTimers(delays, false)
    for (const timer of world.timers) world.store.put(timer)
    await world.sweep()
    expect(world.early).toEqual([])
    expect(world.queue.accepted.length).toEqual(delays.length)
  })
})
