import fc from 'fast-check'
import { expect, it } from 'vitest'
import { runs } from '../runs.ts'
import { plans } from './plan.ts'
import { play } from './play.ts'

it('verify reports each loss and nothing else, and its repair runs no handler again', {
  timeout: 600_000,
}, async () => {
  const losses: number[] = []
  await fc.assert(
    fc.asyncProperty(plans, async (plan) => void losses.push(await play(plan))),
    runs(200),
  )
  // Otherwise half of the rules would check nothing.
  expect(losses.filter((count) => count > 0).length).toBeGreaterThan(losses.length / 5)
  expect(losses.filter((count) => count === 0).length).toBeGreaterThan(losses.length / 5)
})
