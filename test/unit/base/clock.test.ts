import crypto from 'node:crypto'
import { getEventListeners } from 'node:events'
import { syncBuiltinESMExports } from 'node:module'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { startTimer, systemClock } from '../../../src/base/clock.ts'

describe('systemClock.sleep', () => {
  it('rejects with the abort reason as soon as the signal is aborted', async () => {
    const timers = () => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length
    const before = timers()
    const reason = new Error('enough')
    const controller = new AbortController()
    const sleeping = expect(systemClock.sleep(60_000, controller.signal)).rejects.toBe(reason)
    expect(timers()).toBe(before + 1)
    controller.abort(reason)
    await sleeping
    expect(timers()).toBe(before)
    await expect(systemClock.sleep(60_000, controller.signal)).rejects.toBe(reason)
  })

  it('removes its abort listener after the sleep', async () => {
    const { signal } = new AbortController()
    const sleeping = systemClock.sleep(1, signal)
    expect(getEventListeners(signal, 'abort')).toHaveLength(1)
    await sleeping
    expect(getEventListeners(signal, 'abort')).toHaveLength(0)
  })
})

it.for([
  ['the system clock', systemClock],
  ['a custom clock', { ...systemClock, sleep: (ms: number, signal?: AbortSignal) => systemClock.sleep(ms, signal) }],
] as const)('startTimer on %s does not run a callback that was canceled', async ([, clock]) => {
  const stopped = vi.fn()
  startTimer(clock, 1, stopped)()
  await new Promise<void>((resolve) => startTimer(clock, 2, resolve))
  expect(stopped).not.toHaveBeenCalled()
})

it("systemClock.id generates UUIDs with Node's entropy cache disabled", () => {
  const random = vi.spyOn(crypto, 'randomUUID')
  syncBuiltinESMExports()
  onTestFinished(() => {
    random.mockRestore()
    syncBuiltinESMExports()
  })
  expect(systemClock.id()).toMatch(/^[0-9a-f-]{36}$/)
  expect(random.mock.calls).toEqual([[{ disableEntropyCache: true }]])
})
