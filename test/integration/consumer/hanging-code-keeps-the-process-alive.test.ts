import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { nextImmediate, systemClock } from '../../../src/base/clock.ts'
import { keepAlive } from '../../../src/base/keep-alive.ts'
import { defineEvent } from '../../../src/event/define-event.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { processOnce } from '../../../src/handler/process-once.ts'
import { memoryOf } from '../../../src/handler/task/memory.ts'
import { createPauses } from '../../../src/ledger/pauses/dynamo-pauses.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createConsumerKit, FUNCTION_MS, START } from '../../support/setups/consumer-kit.ts'

const hang = vi.fn(() => new Promise<never>(() => {}))
const schema = { '~standard': { version: 1 as const, vendor: 'test', validate: hang } }
const placed = defineEvent({ type: 'order.placed', schema })
const ship = on('order.placed', 'ship', () => {})

beforeEach(() => {
  hang.mockClear()
  vi.useFakeTimers({ now: START, toFake: ['setTimeout', 'clearTimeout', 'Date'] })
})
afterEach(() => {
  // These handlers never end, so later tests on the system clock would seem to run beside them.
  memoryOf({} as never, systemClock).handlerCalls.running = 0
  vi.useRealTimers()
  vi.unstubAllEnvs()
})

async function msUntilNoTimerIsLeft() {
  while (hang.mock.calls.length === 0) await nextImmediate()
  await vi.runAllTimersAsync()
  return Date.now() - START
}

it.each([
  ['a handler', { handlers: [on('order.placed', 'ship', hang)] }],
  ['the `around` middleware', { around: hang }],
  ['schema validation', { handlers: [on(placed, 'ship', () => {})] }],
])('a consumer keeps Node.js alive until the Lambda timeout if %s hangs', async (_, options) => {
  const kit = createConsumerKit({ handlers: [ship], consumer: { ...options, clock: systemClock } })
  await kit.send({ n: 1 })
  void kit.invoke()
  expect(await msUntilNoTimerIsLeft()).toBeGreaterThan(FUNCTION_MS + 1000)
})

it('a consumer leaves no `setTimeout` pending after it returns or throws', async () => {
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

it('`keepAlive` keeps the Node.js event loop alive with a `setTimeout`', async () => {
  vi.useRealTimers()
  const activeTimers = () => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length
  const before = activeTimers()
  const work = keepAlive(Promise.resolve(), FUNCTION_MS)
  expect(activeTimers()).toBe(before + 1)
  await work
})

it('`keepAlive` does not overflow on a duration beyond the `setTimeout` limit', async () => {
  void keepAlive(hang(), 2 ** 31)
  expect(await msUntilNoTimerIsLeft()).toBeGreaterThan(5_400_000)
})

const outbox = () => createOutbox({ tableName: 'outbox', region: 'us-east-1' })

describe.each<[string, () => Promise<unknown>]>([
  [
    'the callback of `processOnce`',
    () => {
      const { ledger, clock } = createConsumerKit({ handlers: [ship] })
      return processOnce(ledger, { consumer: 'shop', handler: 'ship', eventId: 'e', clock }, hang)
    },
  ],
  [
    'a handler of a consumer with a custom clock',
    async () => {
      const kit = createConsumerKit({ handlers: [on('order.placed', 'ship', hang)] })
      await kit.send({ n: 1 })
      await kit.invoke()
    },
  ],
  [
    'schema validation in `transact`',
    () => outbox().transact({ events: [placed.create({ source: 'test', data: {} })] }),
  ],
  ['the callback of `collect`', () => outbox().collect(hang)],
])('a hang in %s', (_, start) => {
  it('keeps Node.js alive on Lambda until the function times out', async () => {
    vi.stubEnv('AWS_LAMBDA_RUNTIME_API', '127.0.0.1:9')
    void start()
    expect(await msUntilNoTimerIsLeft()).toBeGreaterThan(5_400_000)
  })

  it('does not keep Node.js alive outside Lambda', async () => {
    void start()
    expect(await msUntilNoTimerIsLeft()).toBe(0)
  })
})
