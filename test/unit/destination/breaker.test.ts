import { describe, expect, it } from 'vitest'
import { createBreaker } from '../../../src/destination/breaker.ts'

it('keeps the circuit breaker closed if a destination throttles some requests but accepts others', () => {
  const breaker = createBreaker({ now: () => 2 })
  breaker.note({ ids: ['a'], outcomes: [{ status: 'accepted' }], begun: 1 })
  const outcomes = [{ status: 'failed', reason: 'ThrottlingException' }] as const
  for (const id of ['b', 'c', 'd']) breaker.note({ ids: [id], outcomes, begun: 1 })
  expect(breaker.stops()).toBe(false)
})

describe('with an open circuit breaker', () => {
  function opened(reason: string, classes: readonly string[]) {
    const time = { now: 1 }
    const breaker = createBreaker({ now: () => time.now })
    const fail = (failing: readonly string[]) =>
      breaker.note({
        ids: ['a', 'b', 'c'],
        classes: failing,
        outcomes: [{ status: 'failed', reason }],
        begun: time.now,
      })
    for (let n = 0; n < 3; n += 1) fail(classes)
    return { breaker, time, fail }
  }

  it('stops a class of events for 30 seconds after it has failed', () => {
    const { breaker, time, fail } = opened('AccessDeniedException', ['denied'])
    expect([breaker.stops(), breaker.stops('denied'), breaker.stops('other')]).toEqual([true, true, false])
    time.now += 20_000
    fail(['other'])
    time.now += 10_000
    expect([breaker.stops(), breaker.stops('denied'), breaker.stops('other')]).toEqual([true, false, true])
  })

  it('stops all classes after a timeout', () => {
    expect(opened('TimeoutError', ['slow']).breaker.stops('other')).toBe(true)
  })

  it('stops all classes once a hundred have failed', () => {
    const classes = Array.from({ length: 100 }, (_, n) => `type ${n}`)
    expect(opened('AccessDenied', classes).breaker.stops('other')).toBe(true)
  })
})

it('probes a hanging destination 30 seconds after the previous probe started', () => {
  let now = 0
  const breaker = createBreaker({ now: () => now })
  const hang = (from: number) => {
    now = from + 5000
    breaker.note({ ids: ['a'], outcomes: [{ status: 'failed', reason: 'TimeoutError' }], begun: from })
  }
  const pausedAt = (...times: number[]) =>
    times.map((time) => {
      now = time
      return breaker.stops()
    })
  for (const from of [1, 5000, 5000]) hang(from)
  expect(pausedAt(39_999, 40_000)).toEqual([true, false])
  hang(40_000)
  expect(pausedAt(69_999, 70_000)).toEqual([true, false])
})
