import { describe, expect, it, vi } from 'vitest'
import { nextImmediate, systemClock } from '../../../../src/base/clock.ts'
import { waitUntil } from '../../../../src/handler/timeout/request-limit.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import { testClock } from '../../../support/clock.ts'

const unanswered = () => new Promise<never>(() => {})
const answeredSoon = () =>
  nextImmediate()
    .then(nextImmediate)
    .then(() => 'answer')

describe('waiting for a request', () => {
  it('ends at the limit, also if the timer fires early', async () => {
    const { sleepers: _, ...manual } = createManualClock(0)
    const clock = { ...manual, sleep: (ms: number, signal?: AbortSignal) => manual.sleep(Math.ceil(ms / 2), signal) }
    const ended = waitUntil(clock, 1000, unanswered()).catch(({ name }) => [name, clock.now()])
    await nextImmediate()
    await manual.advance(2000)
    expect(await ended).toEqual(['TimeoutError', 1000])
  })

  it.each([
    ['answered', answeredSoon],
    ['rejected', () => answeredSoon().then(() => Promise.reject(new Error('down')))],
  ])('leaves no timer behind once it is %s', async (_, request) => {
    const { sleepers, ...clock } = createManualClock(0)
    await Promise.allSettled([waitUntil(clock, 1000, request())])
    expect(sleepers()).toBe(0)
  })

  it('starts no new timer after the answer, on a clock whose sleep ignores its signal', async () => {
    const { sleepers, ...manual } = createManualClock(0)
    await waitUntil({ ...manual, now: () => 0, sleep: (ms) => manual.sleep(ms) }, 1000, answeredSoon())
    await manual.advance(1000)
    expect(sleepers()).toBe(0)
  })

  it("is no sleeper of a manual clock, because a test would take it for its handler's", async () => {
    const clock = createManualClock(0)
    void waitUntil(clock, 1000, unanswered())
    await answeredSoon()
    expect(clock.sleepers()).toBe(0)
  })

  it('ignores a rejection that comes after the limit', async () => {
    const onUnhandled = vi.fn()
    process.once('unhandledRejection', onUnhandled)
    const { promise, reject } = Promise.withResolvers<string>()
    expect(await waitUntil(systemClock, 0, promise, () => 'late')).toBe('late')

    reject(new Error('down'))
    await answeredSoon()
    process.off('unhandledRejection', onUnhandled)
    expect(onUnhandled).not.toHaveBeenCalled()
  })

  it.each([
    ['moves its time at once', testClock(0)],
    ['returns at once', { ...testClock(0), sleep: async () => {} }],
  ])('has no limit on a clock whose sleep %s', async (_, clock) => {
    expect(await waitUntil(clock, 1000, answeredSoon())).toBe('answer')
    expect(clock.now()).toBe(0)
  })
})
