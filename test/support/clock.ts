import { randomUUID } from 'node:crypto'
import type { Clock } from '../../src/base/clock.ts'

export type TestClock = Clock & {
  /** How long each sleep so far was, in ms. */
  readonly sleeps: readonly number[]
  readonly advance: (ms: number) => void
}

/**
 * A clock that never waits: a sleep moves its time forward at once. Ids are really random, because several tests may
 * use the same engine. `random` is always 0.5.
 */
export function testClock(start = Date.UTC(2026, 0, 31, 12)): TestClock {
  let now = start
  const sleeps: number[] = []
  return {
    now: () => now,
    sleep: async (ms) => {
      sleeps.push(ms)
      now += ms
    },
    random: () => 0.5,
    id: randomUUID,
    sleeps,
    advance: (ms) => {
      now += ms
    },
  }
}
