import { describe, expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { createManualClock, scaledClock } from '../../../src/testing/clocks.ts'

describe('a manually advanced test clock', () => {
  it('resolves sleeps in time order when advanced', async () => {
    const clock = createManualClock(0)
    const log: string[] = []
    const nap = async (name: string, ms: number) => {
      await clock.sleep(ms)
      log.push(`${name}@${clock.now()}`)
    }
    void nap('late', 300)
    void nap('early', 100).then(() => nap('started', 50))
    await clock.advance(200)
    expect(log).toEqual(['early@100', 'started@150'])
    expect(clock.now()).toEqual(200)
    expect(clock.sleepers()).toEqual(1)
    expect(clock.nextWake()).toEqual(300)
    await clock.advance(100)
    expect(log).toEqual(['early@100', 'started@150', 'late@300'])
  })

  it('rejects a sleep when its signal aborts', async () => {
    const clock = createManualClock()
    const abort = new AbortController()
    const asleep = clock.sleep(1000, abort.signal)
    abort.abort(new Error('enough'))
    await expect(asleep).rejects.toThrow('enough')
    expect(clock.sleepers()).toBe(0)
    await expect(clock.sleep(1, AbortSignal.abort(new Error('before')))).rejects.toThrow('before')
  })
})

describe('a sped-up test clock', () => {
  it("runs faster than the machine's clock", () => {
    const origin = Date.now() - 1000
    const before = Date.now()
    const now = scaledClock({ speed: 60, origin }).now()
    expect(now).toBeGreaterThanOrEqual(origin + (before - origin) * 60)
    expect(now).toBeLessThanOrEqual(origin + (Date.now() - origin) * 60)
  })

  it('shortens a sleep by the speed factor', async () => {
    const clock = scaledClock({ speed: 1_000_000, origin: Date.now() })
    const began = performance.now()
    // Without scaling, this sleep would take over five hours, and the test would time out.
    await clock.sleep(20_000_000)
    expect(performance.now() - began).toBeGreaterThanOrEqual(15)
    await expect(clock.sleep(60_000, AbortSignal.abort(new Error('enough')))).rejects.toThrow('enough')
  })

  it('is the system clock at speed 1', () => {
    expect(scaledClock({ speed: 1, origin: 5 })).toBe(systemClock)
    for (const speed of [0, -1, Number.NaN, Number.POSITIVE_INFINITY])
      expect(() => scaledClock({ speed, origin: 0 })).toThrow(expect.objectContaining({ code: 'INVALID_SETTING' }))
  })
})
