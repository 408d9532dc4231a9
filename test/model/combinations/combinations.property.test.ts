import { it } from 'vitest'
import { holds } from '../simulator/holds.ts'
import { plans } from './plan.ts'
import { play } from './play.ts'

it(
  'once faults end, each event is handled once, closed by an operator, or a dead letter that a redrive handles',
  { timeout: 1_800_000 },
  () => holds(plans, 275, play),
)
