import { expect, it } from 'vitest'
import { dueAfterOutage, endOutage } from '../../../../src/handler/result/waits.ts'
import type { AttemptDependencies } from '../../../../src/handler/task/task.ts'
import { testClock } from '../../../support/clock.ts'

function open() {
  const clock = testClock()
  const process = { clock, memory: { ledgerOutage: {} } } as unknown as AttemptDependencies
  return { clock, process, secondsAt: (receive: number) => (dueAfterOutage(process, receive) - clock.now()) / 1000 }
}

it('the retry delay grows from 5 s to 300 s as a ledger outage continues', () => {
  const { clock, process, secondsAt } = open()
  const waits = [0, 5000, 10_000, 600_000].map((ms) => clock.advance(ms) ?? secondsAt(50))
  endOutage(process)
  expect([...waits, secondsAt(50)]).toEqual([5, 10, 20, 300, 5])
})

it('the retry delay during a ledger outage is shorter for a message with a low SQS receive count', () => {
  const { clock, secondsAt } = open()
  expect(secondsAt(100)).toBe(300)
  clock.advance(600_000)
  expect([1, 2, 3].map(secondsAt)).toEqual([5, 10, 20])
})
