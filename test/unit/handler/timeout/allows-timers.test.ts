import { describe, expect, it, vi } from 'vitest'
import { type Clock, systemClock } from '../../../../src/base/clock.ts'
import { allowsTimers } from '../../../../src/handler/timeout/allows-timers.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import { testClock } from '../../../support/clock.ts'

describe('on Lambda, processOnce sets timers', () => {
  const { sleepers: _, ...virtual } = createManualClock(0)

  it.each([
    ['the system clock', systemClock],
    ['a clock that can cancel its sleeps', virtual],
  ])('on %s', async (__, clock) => {
    expect(await allowsTimers(clock)).toBe(true)
  })

  const skipping = testClock(0)
  const refuse = (): never => {
    throw new Error('no sleep is expected')
  }
  it.each<[string, Clock]>([
    ['a manual clock', createManualClock(0)],
    ['a clock that skips its sleeps', skipping],
    [
      'a clock that skips its sleeps, and yields',
      { ...skipping, sleep: (ms) => skipping.sleep(ms).then(() => systemClock.sleep(0)) },
    ],
    ['a clock that ignores the signal', { ...virtual, sleep: (ms) => virtual.sleep(ms) }],
    ['a clock that only tells the time', { now: () => 0 } as Clock],
    ['a clock whose sleep returns nothing', { ...virtual, sleep: vi.fn() }],
    ['a clock whose sleep throws', { ...virtual, sleep: refuse }],
  ])('but not on %s', async (__, clock) => {
    expect(await allowsTimers(clock)).toBe(false)
    expect(clock.now()).toBe(0)
  })
})
