import { describe, expect, it } from 'vitest'
import { createTimeBudget } from '../../../src/base/time-budget.ts'
import { createManualClock } from '../../../src/testing/clocks.ts'

const never = () => new Promise<never>(() => {})

describe('the time budget of a Lambda invocation', () => {
  it('runs out up to five seconds before the Lambda timeout, as a safety margin', async () => {
    const clock = createManualClock()
    const [long, short] = [createTimeBudget(clock, 60_000), createTimeBudget(clock, 4_000)]
    await clock.advance(2_999)
    expect(short.over()).toBe(false)
    await clock.advance(1)
    expect([short.over(), long.over()]).toEqual([true, false])
    await clock.advance(52_000)
    expect(long.over()).toBe(true)
  })

  it('aborts an AWS call after five seconds or half the remaining time, whichever is shorter', async () => {
    const clock = createManualClock()
    const budget = createTimeBudget(clock, 60_000)
    let aborted: unknown
    const call = budget.call((signal) => {
      signal.addEventListener('abort', () => {
        aborted = signal.reason
      })
      return never()
    })
    const outcome = expect(call).rejects.toMatchObject({ name: 'TimeoutError', message: 'no answer within 5000 ms' })
    await clock.advance(5_000)
    await outcome
    expect(aborted).toMatchObject({ name: 'TimeoutError' })

    await clock.advance(54_000)
    const last = expect(budget.call(never)).rejects.toMatchObject({ message: 'no answer within 500 ms' })
    await clock.advance(500)
    await last
  })

  it('leaves no timeout pending after a call resolves or rejects', async () => {
    const clock = createManualClock()
    const budget = createTimeBudget(clock, 60_000)
    expect(await budget.call(async () => 5)).toBe(5)
    await expect(budget.call(async () => Promise.reject(new Error('x')))).rejects.toThrow('x')
    expect(clock.sleepers()).toBe(0)
  })

  it('times out concurrent calls independently', async () => {
    const clock = createManualClock()
    const budget = createTimeBudget(clock, 60_000)
    const ends: string[] = []
    const begin = (name: string) => budget.call(never).catch(({ name: error }: Error) => ends.push(`${name} ${error}`))
    const calls = [begin('first')]
    await clock.advance(1_000)
    calls.push(begin('second'), begin('third'))
    expect(clock.sleepers()).toBe(1)
    await clock.advance(4_000)
    expect(ends).toEqual(['first TimeoutError'])
    await clock.advance(1_000)
    expect(ends.slice(1)).toEqual(['second TimeoutError', 'third TimeoutError'])
    await Promise.all(calls)
    expect(clock.sleepers()).toBe(0)
  })

  it('times out a call that starts after all earlier calls have finished', async () => {
    const clock = createManualClock()
    const budget = createTimeBudget(clock, 60_000)
    expect(await budget.call(async () => 'answer')).toBe('answer')
    await clock.advance(1_000)
    expect(clock.sleepers()).toBe(0)
    const late = expect(budget.call(never)).rejects.toMatchObject({ name: 'TimeoutError' })
    await clock.advance(5_000)
    await late
  })

  it('does not abort a completed call when a concurrent call times out', async () => {
    const clock = createManualClock()
    const budget = createTimeBudget(clock, 60_000)
    let signal: AbortSignal | undefined
    const long = budget.call(never).catch((error: Error) => error.name)
    await budget.call(async (given) => {
      signal = given
    })
    await clock.advance(5_000)
    expect(await long).toBe('TimeoutError')
    expect(signal?.aborted).toBe(false)
  })

  it('never sets a timeout with a negative delay when time has run out', async () => {
    const clock = createManualClock()
    const slept: number[] = []
    let late = 0
    const slow = {
      ...clock,
      now: () => clock.now() + 10 * late++,
      sleep: (ms: number, signal?: AbortSignal) => {
        slept.push(ms)
        return clock.sleep(ms, signal)
      },
    }
    const call = expect(createTimeBudget(slow, 20).call(never)).rejects.toMatchObject({ name: 'TimeoutError' })
    await clock.advance(0)
    await call
    expect(slept).toEqual([0])
  })
})
