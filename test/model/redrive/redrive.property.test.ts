import { describe, it } from 'vitest'
import { holds } from '../stage/holds.ts'
import { FOCI, planOf } from './plan.ts'
import { play } from './play.ts'

describe('a redrive of dead letters that may crash', { timeout: 600_000 }, () => {
  it('neither loses nor doubles any, never sends a later one of a group first, and reports those that it leaves', () =>
    holds(planOf(FOCI.any), 350, play))

  it('keeps each group in order', () => holds(planOf(FOCI.order), 250, play))

  it('reaches all of them, also if it takes long', () => holds(planOf(FOCI.many), 40, play))
})
