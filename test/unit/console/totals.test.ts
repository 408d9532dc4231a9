import { expect, it } from 'vitest'
import { totalsOf } from '../../../src/ops/status/totals.ts'

it('the dead letter total counts a DLQ shared by several consumers only once', () => {
  const consumer = (queueUrl: string, visible: number) => ({ deadLetters: { queueUrl, visible, inFlight: 1 } })
  const consumers = [consumer('shared', 2), consumer('shared', 2), consumer('own', 4)]
  expect(totalsOf({ handlers: [], dead: { count: 0 }, consumers } as never).dead).toBe(8)
})

it.each([
  { leftover: 0, dead: 2 },
  { leftover: 2, dead: 0 },
])('two DLQ messages with $leftover stale copies count as $dead dead letters', ({ leftover, dead }) => {
  const consumers = [{ deadLetters: { queueUrl: 'own', visible: 2, inFlight: 0 } }]
  expect(totalsOf({ handlers: [], dead: { count: 0 }, consumers, leftover } as never).dead).toBe(dead)
})
