import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { runs } from '../runs.ts'
import { plans } from './plan.ts'
import { play } from './play.ts'

it('`verify` reports every lost event and no others', {
  timeout: 600_000,
}, async () => {
  const losses: number[] = []
  await fc.assert(
    fc.asyncProperty(plans, async (plan) => void losses.push(await play(plan))),
    runs(200),
  )
  // Checks that the random scenarios include enough runs with and without lost events. Otherwise some assertions would
  // pass vacuously.
  expect(losses.filter((count) => count > 0).length).toBeGreaterThan(losses.length / 5)
  expect(losses.filter((count) => count === 0).length).toBeGreaterThan(losses.length / 5)
})
