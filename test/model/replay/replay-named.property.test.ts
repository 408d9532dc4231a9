import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { redrive, replay } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'
import { runs } from '../runs.ts'

const KEYS = ['1', '2', '3', '4', '5']
const list = fc.shuffledSubarray(KEYS, { minLength: 1 })

const steps = fc.array(
  fc.oneof(
    fc.record({ kind: fc.constant('replay'), keys: list, stopsAfter: fc.constantFrom(1, 2, 99, 99) }),
    fc.record({ kind: fc.constant('fail'), keys: fc.subarray(KEYS, { maxLength: 2 }) }),
    fc.record({ kind: fc.constant('wait'), ms: fc.constantFrom(1000, 6 * MINUTE, DAY / 4) }),
    fc.record({ kind: fc.constantFrom('deliver one', 'deliver all', 'purge', 'redrive') }),
  ),
  { maxLength: 14, size: 'max' },
)

it('an event runs exactly once more, however its named replays overlap, fail, stop or get purged', () =>
  fc.assert(
    fc.asyncProperty(steps, fc.boolean(), async (plan, fifo) => {
      const shop = openWiredShop({ fifo, handler: { maxAttempts: 2 } })
      shop.fix()
      for (const key of KEYS) await shop.order([key], key < '4' ? 'g' : undefined)
      shop.done.length = 0
      const named = new Set<string>()
      const send = (keys: readonly string[], more = {}) =>
        replay(shop.system, {
          events: keys.map((key) => ({ source: 'shop', key })),
          handlers: ['c/pay'],
          ...ANN,
          ...more,
        })
      const redriveAll = () => redrive(shop.system, { outOfOrder: true, select: { all: true }, ...ANN })

      for (const step of plan) {
        if (step.kind === 'replay') {
          const stop = new AbortController()
          let sent = 0
          await send(step.keys, { signal: stop.signal, onSent: () => ++sent === step.stopsAfter && stop.abort() })
          for (const key of step.keys) named.add(key)
        } else if (step.kind === 'fail') shop.failOnly(...step.keys.map((key) => `pay ${key}`))
        else if (step.kind === 'wait') shop.skip(step.ms)
        else if (step.kind === 'deliver one') await shop.deliver(1)
        else if (step.kind === 'deliver all') await shop.run(MINUTE)
        else if (step.kind === 'purge') shop.queue.purge()
        else await redriveAll()
      }

      shop.fix()
      await shop.run(HOUR)
      await redriveAll()
      // A purge can take the message of a retrying event, which only `missing` sends.
      for (const more of named.size > 0 ? [{}, { missing: true }] : []) await send([...named], more)
      await shop.run(HOUR)
      expect(shop.done.toSorted()).toEqual([...named].sort().map((key) => `pay ${key}`))
    }),
    runs(100),
  ))
