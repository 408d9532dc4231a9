import { expect, it } from 'vitest'
import { totalsOf } from '../../../src/ops/status/totals.ts'

it('the dead letter total counts a DLQ shared by several consumers only once', () => {
  const consumer = (queueUrl: string, visible: number) => ({ deadLetters: { queueUrl, visible, inFlight: 1 } })
  const consumers = [consumer('shared', 2), consumer('shared', 2), consumer('own', 4)]
  expect(totalsOf({ handlers: [], dead: { count: 0 }, consumers } as never).dead).toBe(8)
})
