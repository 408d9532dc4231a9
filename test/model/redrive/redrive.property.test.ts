import { describe, it } from 'vitest'
import { holds } from '../stage/holds.ts'
import { FOCI, planOf } from './plan.ts'
import { play } from './play.ts'

describe('a redrive that can crash at any point', { timeout: 600_000 }, () => {
  it('never loses, duplicates or reorders dead letters', () => holds(planOf(FOCI.any), 350, play))

  it('keeps each group in order', () => holds(planOf(FOCI.order), 250, play))

  it('sends every dead letter of a large backlog, even if that takes a long time', () =>
    holds(planOf(FOCI.many), 40, play))
})
