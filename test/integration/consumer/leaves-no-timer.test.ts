import { expect, it, onTestFinished, vi } from 'vitest'
import { nextImmediate, systemClock } from '../../../src/base/clock.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createPauses } from '../../../src/ledger/pauses/dynamo-pauses.ts'
import { createConsumerKit, START } from '../../support/setups/consumer-kit.ts'

it('a consumer leaves no `setTimeout` pending after it returns or throws', async () => {
  vi.useFakeTimers({ now: START, toFake: ['setTimeout', 'clearTimeout', 'Date'] })
  onTestFinished(() => void vi.useRealTimers())
  const ship = on('order.placed', 'ship', () => {})
  const kit = createConsumerKit({ handlers: [ship], consumer: { clock: systemClock } })
  await kit.send({ n: 1 })
  expect(await kit.invoke()).toMatchObject({ received: 1, kept: 0 })
  expect(vi.getTimerCount()).toBe(0)

  const pauses = {
    ...createPauses(kit.store.direct),
    refresh: () => Promise.reject(new Error('a bug in a custom ledger')),
  }
  await kit.send({ n: 2 })
  await expect(kit.invoke(1, kit.consumerWith({ ledger: { ...kit.ledger, pauses } }))).rejects.toThrow('a bug')
  await nextImmediate()
  expect(vi.getTimerCount()).toBe(0)
})
