import { getEventListeners } from 'node:events'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { withTimeLimit } from '../../../src/aws/time-limit.ts'

type Call = { signal: AbortSignal; answer: () => void }

/** Creates a fake SDK client with a timeout. Each request stays pending until the test calls its `answer` function. */
function clientOf(onCall: (signal: AbortSignal) => void = () => {}) {
  const calls: Call[] = []
  const send = (_command: unknown, options?: { abortSignal: AbortSignal }) =>
    new Promise<void>((answer) => {
      const signal = options?.abortSignal as AbortSignal
      onCall(signal)
      calls.push({ signal, answer })
    })
  const client = withTimeLimit({ send })
  const begin = () => ({ ended: client.send({}), ...(calls.at(-1) as Call) })
  const complete = async () => {
    const call = begin()
    call.answer()
    await call.ended
    return call.signal
  }
  return { begin, complete }
}

describe('the abort signal of a request with a timeout', () => {
  it('is never shared between concurrent requests', async () => {
    const { begin, complete } = clientOf()
    await complete()
    const calls = [begin(), begin(), begin()]
    expect(new Set(calls.map(({ signal }) => signal)).size).toBe(3)
    for (const { answer } of calls) answer()
    await Promise.all(calls.map(({ ended }) => ended))
  })

  it("is aborted on timeout, without affecting the next request's signal", async () => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const { begin, complete } = clientOf()
    await complete()
    const hung = begin()
    vi.advanceTimersByTime(6000)
    await expect(hung.ended).rejects.toMatchObject({ name: 'TimeoutError' })
    expect(hung.signal.aborted).toEqual(true)
    expect((await complete()).aborted).toEqual(false)
  })

  it('has no listeners left over from an earlier request', async () => {
    const found: number[] = []
    const { complete } = clientOf((signal) => {
      found.push(getEventListeners(signal, 'abort').length)
      signal.addEventListener('abort', () => {})
    })
    for (let n = 0; n < 3; n += 1) await complete()
    expect(found).toEqual([0, 0, 0])
  })

  it('works even if the global AbortController has been replaced, as jsdom does', async () => {
    vi.stubGlobal(
      'AbortController',
      class {
        readonly signal = { aborted: false }
      },
    )
    onTestFinished(() => void vi.unstubAllGlobals())
    const { begin } = clientOf()
    for (let round = 0; round < 2; round += 1) {
      const calls = Array.from({ length: 10 }, begin)
      for (const { answer } of calls) answer()
      await expect(Promise.all(calls.map(({ ended }) => ended))).resolves.toHaveLength(10)
    }
  })
})
