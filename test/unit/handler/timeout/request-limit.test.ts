import { describe, expect, it, vi } from 'vitest'
import { type Clock, nextImmediate, systemClock } from '../../../../src/base/clock.ts'
import { beginInvocation } from '../../../../src/handler/task/invocation.ts'
import { waitUntil } from '../../../../src/handler/timeout/request-limit.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import { testClock } from '../../../support/clock.ts'

const unanswered = () => new Promise<never>(() => {})
const answeredSoon = () =>
  nextImmediate()
    .then(nextImmediate)
    .then(() => 'answer')

/** A task whose deadline is in nine seconds. */
const invoked = (clock: Clock) => ({ time: beginInvocation(clock, 10_000) })
/** The same without a timer for the deadline, as in `processOnce`. */
const called = () => ({ time: { lease: 10_000, deadline: 9000, signal: new AbortController().signal } })

describe.each([
  ['an invocation', invoked],
  ['processOnce', called],
])('waiting for a request in %s', (_, taskOn) => {
  it.each([9000, 9500])('ends at the limit of %i ms, also if each timer fires early', async (limit) => {
    const manual = createManualClock(0)
    const clock = { ...manual, sleep: (ms: number, signal?: AbortSignal) => manual.sleep(ms - 2, signal) }
    const ended = waitUntil(clock, taskOn(clock), limit, unanswered()).catch(({ name }) => [name, clock.now()])
    await manual.advance(10_000)
    expect(await ended).toEqual(['TimeoutError', limit])
  })

  it('ends at once if it begins after the limit', async () => {
    const clock = createManualClock(0)
    const task = taskOn(clock)
    await clock.advance(9100)
    const ended = waitUntil(clock, task, 9000, unanswered(), () => 'late' as never)
    await clock.advance(0)
    expect(await ended).toBe('late')
  })

  it.each(['resolve', 'reject'] as const)('leaves no timer behind after a late %s', async (settle) => {
    const clock = createManualClock(0)
    const request = Promise.withResolvers<void>()
    const ended = Promise.allSettled([waitUntil(clock, taskOn(clock), 11_000, request.promise)])
    await clock.advance(9500)
    expect(clock.sleepers()).toBe(1)

    request[settle]()
    await ended
    expect(clock.sleepers()).toBe(0)
  })
})

describe('waiting for a request', () => {
  it('needs no timer of its own in an invocation, which a test could take for a sleep of its handler', async () => {
    const clock = createManualClock(0)
    await waitUntil(
      clock,
      invoked(clock),
      9000,
      answeredSoon().then(() => expect(clock.sleepers()).toBe(1)),
    )
    await clock.advance(9000)
    expect(clock.sleepers()).toBe(0)
  })

  it('sets no timer without a limit, and none with a negative delay, of which Node would warn', async () => {
    const sleep = vi.fn((_ms: number) => unanswered())
    const clock = { ...testClock(9500), sleep }
    await waitUntil(clock, called(), Number.POSITIVE_INFINITY, answeredSoon())
    await waitUntil(clock, called(), 9000, answeredSoon())
    expect(sleep.mock.calls.map(([ms]) => ms)).toEqual([0])
  })

  it('ignores a rejection that comes after the limit', async () => {
    const onUnhandled = vi.fn()
    process.once('unhandledRejection', onUnhandled)
    const { promise, reject } = Promise.withResolvers<string>()
    expect(await waitUntil(systemClock, called(), 9000, promise, () => 'late')).toBe('late')

    reject(new Error('down'))
    await answeredSoon()
    process.off('unhandledRejection', onUnhandled)
    expect(onUnhandled).not.toHaveBeenCalled()
  })

  it('has no limit on a clock whose sleep returns at once', async () => {
    const clock = { ...testClock(0), sleep: async () => {} }
    expect(await waitUntil(clock, invoked(clock), 9000, answeredSoon())).toBe('answer')
  })
})
