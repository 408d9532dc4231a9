import * as fc from 'fast-check'
import { it } from 'vitest'
import type { Event } from '../../../src/event/event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { replay } from '../../../src/ops/index.ts'
import { rowKey } from '../../../src/table/row.ts'
import { DAY } from '../../support/durations.ts'
import { bodyFor } from '../../support/identity.ts'
import { row } from '../../support/outbox-rows.ts'
import { holds } from '../simulator/holds.ts'
import { nameOf, openSite } from '../simulator/site.ts'

const discard = { M: { at: { N: '1' }, action: { S: 'discard' }, by: { S: 'me' } } }
/** For each state of an outbox row, the attributes that differ from those of a pending row. */
const STATES = {
  relayed: { shard: undefined },
  expired: { shard: undefined, expires: { N: '1' } },
  redriven: { shard: undefined, redrives: { N: '1' } },
  pending: {},
  'accepted by one': { accepted: { SS: ['q.fifo'] } },
  'refused by another': { shard: { S: 'd#0' }, accepted: { SS: ['q.fifo'] } },
  dead: { shard: { S: 'd#0' } },
  'for workers': { shard: { S: 'w#shop#0' }, accepted: { SS: ['c/h'] } },
  'dead in workers': { shard: { S: 'd#0' }, origin: { S: 'w#shop#0' }, accepted: { SS: ['c/h'] } },
  scheduled: { shard: { S: 't#0' } },
  canceled: { shard: undefined, canceled: { S: 'call' } },
  discarded: { shard: undefined, history: { L: [discard] } },
  forgotten: { shard: undefined, body: undefined, forgotten: { N: '1' } },
  foreign: { shard: undefined, v: undefined, id: undefined, type: undefined, created: undefined },
}
type State = keyof typeof STATES
const DELIVERED: readonly State[] = [
  'relayed',
  'expired',
  'redriven',
  'accepted by one',
  'refused by another',
  'foreign',
]
const PENDING: readonly State[] = ['pending', 'for workers']

const plans = fc.record({
  seed: fc.nat(),
  rows: fc.array(
    fc.record({
      source: fc.constantFrom('shop', 'shop', 'other'),
      group: fc.constantFrom('g', 'h', undefined),
      state: fc.oneof(fc.constant<State>('relayed'), fc.constantFrom(...(Object.keys(STATES) as State[]))),
      days: fc.constantFrom(0, 3, 40),
    }),
    { maxLength: 14, size: 'max' },
  ),
  /** The call numbers, counted from 1, at which the replay's `handle` function throws. */
  throwsAt: fc.array(fc.integer({ min: 1, max: 8 }), { maxLength: 2 }),
})

it('a replay reports accurate counts of sent and skipped events', () =>
  holds(plans, 200, async ({ seed, rows, throwsAt }) => {
    const site = openSite({ seed, runner: 'Lambda consumer', handlers: () => [on('t', 'h', () => {})] })
    const { violation } = site
    const stored = rows.flatMap(({ source, group, state, days }, n) => {
      const isOrdered = group !== undefined && !['foreign', 'scheduled', 'canceled'].includes(state)
      const names = isOrdered ? { source, group, sequence: n + 10 } : { source, key: `k${n}` }
      const key = state === 'foreign' ? { pk: `order-${n}`, sk: 'placed' } : rowKey(names)
      const image = row(key, { body: bodyFor(names), created: site.scheduler.now() - days * DAY, extra: STATES[state] })
      site.outbox.put(image as never)
      const isOld = state === 'expired' || (days === 40 && ['redriven', 'refused by another'].includes(state))
      return source === 'shop' ? [{ name: nameOf(names), state, image, group, isStale: isOrdered && isOld }] : []
    })
    const handled: string[] = []
    let calls = 0
    let hasThrown = false
    const handle = (event: Event): void => {
      if (hasThrown) violation('called after it has thrown')
      hasThrown = throwsAt.includes(++calls)
      if (hasThrown) throw new Error('mine')
      handled.push(nameOf(event))
    }
    const run = async (dryRun = false): ReturnType<typeof replay> => {
      hasThrown = false
      const options = { source: 'shop', type: 'order.placed', by: 'me', onEstimate: () => true, handle, dryRun }
      return site
        .operate((system) => replay(system, options))
        .catch((error) => {
          if (error.message === 'mine') return run()
          throw error
        })
    }
    const pending = stored.filter(({ state }) => PENDING.includes(state))
    const planned = await run(true)
    const { replayed, left, whole } = await run()
    if (planned.replayed !== handled.length) violation(`untrue: planned ${planned.replayed}, sent ${handled.length}`)
    if (calls === handled.length && (replayed !== calls || replayed + left !== stored.length))
      violation(`untrue: replayed ${replayed}, left ${left} of ${stored.length}`)
    if (whole !== (pending.length === 0)) violation(`untrue: whole is ${whole} with ${pending.length} pending`)

    for (const { image } of pending) {
      const { shard: _, ...relayed } = image
      site.outbox.put(relayed as never)
    }
    if (!(await run()).whole) violation('stuck: not whole, although nothing is pending')
    const begun = new Set<string | undefined>()
    for (const { name, state, group, isStale } of stored) {
      const times = handled.filter((one) => one === name).length
      const isSent = [...DELIVERED, ...PENDING].includes(state) && (!isStale || begun.has(group))
      if (isSent && state !== 'foreign') begun.add(group)
      if (times !== Number(isSent)) violation(`${state}: sent ${times} times`)
    }
    for (const group of ['g', 'h']) {
      const order = handled.filter((name) => name.startsWith(group))
      if (order.join() !== order.toSorted().join()) violation(`reordered: ${order}`)
    }
    return site
  }))
