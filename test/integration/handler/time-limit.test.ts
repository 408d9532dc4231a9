import { mock } from 'node:test'
import { afterEach, expect, it, vi } from 'vitest'
import { nextImmediate, systemClock } from '../../../src/base/clock.ts'
import { type HandlerContext, on } from '../../../src/handler/define/handler.ts'
import { watchEventLoop } from '../../../src/handler/timeout/event-loop-lag.ts'
import { createConsumerKit, START } from '../../support/setups/consumer-kit.ts'

afterEach(() => {
  vi.useRealTimers()
  mock.timers.reset()
})

/** Starts two concurrent runs of a handler that hangs until its signal aborts. */
async function startHanging(timeoutSeconds: number) {
  const signals: AbortSignal[] = []
  const hang = (_: unknown, { signal }: HandlerContext) => {
    signals.push(signal)
    return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
  }
  const handlers = [on('order.placed', 'h', hang, { timeoutSeconds })]
  const kit = createConsumerKit({ handlers, consumer: { clock: systemClock } })
  await kit.send({ n: 1 }, { n: 2 })
  const invoked = kit.invoke()
  while (signals.length < 2) await nextImmediate()
  return { ...kit, signals, invoked, attempts: () => [1, 2].map((n) => kit.row({ n }, 'h')?.attempts) }
}

const tick = (ms: number) => mock.timers.tick(ms)

it.each([
  ['node:test', () => mock.timers.enable({ apis: ['setTimeout'] }), tick],
  ['node:test when Date is also faked', () => mock.timers.enable({ apis: ['setTimeout', 'Date'], now: START }), tick],
  [
    'Vitest',
    () => vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date', 'hrtime', 'performance'], now: START }),
    vi.advanceTimersByTime,
  ],
])('`timeoutSeconds` works with the fake timers of %s', async (_, enable, jump) => {
  enable()
  const { signals, invoked, attempts } = await startHanging(25)
  jump(26_000)
  await nextImmediate()
  expect(signals.map(({ reason }) => reason?.name)).toEqual(['TimeoutError', 'TimeoutError'])
  await invoked
  expect(attempts()).toEqual([1, 1])
})

it('a handler timeout does not count as an attempt if the event loop was blocked', async () => {
  const { invoked, attempts, lines } = await startHanging(1)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)
  await invoked
  expect(attempts()).toEqual([0, 0])
  expect(lines).toContainEqual(expect.objectContaining({ message: expect.stringMatching(/blocked.*memorySize/) }))
})

it('`watchEventLoop` detects a blocked event loop synchronously', () => {
  const stop = new AbortController()
  const wasBlocked = watchEventLoop(systemClock, 100, stop.signal)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30)
  expect(wasBlocked()).toBe(true)
  stop.abort()
})
