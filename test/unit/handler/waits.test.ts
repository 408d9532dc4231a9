import { expect, it } from 'vitest'
import type { AttemptDependencies } from '../../../src/handler/task.ts'
import { dueAfterOutage, endOutage } from '../../../src/handler/waits.ts'
import { testClock } from '../../support/clock.ts'

function open() {
  const clock = testClock()
  const process = { clock, ledger: {} } as unknown as AttemptDependencies
  return { clock, process, secondsAt: (receive: number) => (dueAfterOutage(process, receive) - clock.now()) / 1000 }
}

it('an event waits 5 s plus the outage so far, and anew after a stored result', () => {
  const { clock, process, secondsAt } = open()
  const waits = [0, 5000, 10_000, 600_000].map((ms) => clock.advance(ms) ?? secondsAt(50))
  endOutage(process)
  expect([...waits, secondsAt(50)]).toEqual([5, 10, 20, 300, 5])
})

it('it waits no longer than its receives allow, and from the 100th no shorter', () => {
  const { clock, secondsAt } = open()
  expect(secondsAt(100)).toBe(300)
  clock.advance(600_000)
  expect([1, 2, 3].map(secondsAt)).toEqual([5, 10, 20])
})
