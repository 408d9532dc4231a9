import { describe, it } from 'vitest'
import { holds } from '../stage/holds.ts'
import { FOCI, planOf } from './plan.ts'
import { play } from './play.ts'

describe('a redrive under random faults', { timeout: 600_000 }, () => {
  it('never loses, duplicates or reorders dead letters', () => holds(planOf(FOCI.any), 350, play))

  it('keeps each group in order', () => holds(planOf(FOCI.order), 250, play))

  it('examines every dead letter in a large backlog, even if that takes a long time', () =>
    holds(planOf(FOCI.many), 40, play))
})
