import { describe, it } from 'vitest'
import { holds } from '../simulator/holds.ts'
import { planOf, WORKLOADS } from './plan.ts'
import { play } from './play.ts'

describe('a redrive under random faults', { timeout: 600_000 }, () => {
  it('never loses, duplicates or reorders dead letters', () => holds(planOf(WORKLOADS.any), 350, play))

  it('keeps each group in order', () => holds(planOf(WORKLOADS.order), 250, play))

  it('examines every dead letter in a large backlog, even if that takes a long time', () =>
    holds(planOf(WORKLOADS.many), 40, play))
})
