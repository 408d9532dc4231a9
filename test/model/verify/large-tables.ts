import * as fc from 'fast-check'
import { type Fate, type LargeWorld, openLargeWorld } from './large-world.ts'

/** Each group is a list of stretches: so many events in a row with one fate. */
export type LargeTable = {
  readonly isPaused: boolean
  readonly groups: readonly (readonly (readonly [Fate, number])[])[]
}

/** The lengths lie around the sizes of a scan's pages and of a search's reads. */
const stretches: fc.Arbitrary<readonly [Fate, number]> = fc.oneof(
  { weight: 1, arbitrary: fc.constant(['dead', 1] as const) },
  {
    weight: 6,
    arbitrary: fc.tuple(
      fc.constantFrom<Fate>('handled', 'unfinished', 'young'),
      fc.constantFrom(1, 2, 49, 99, 100, 101, 200, 501),
    ),
  },
)

export const largeTables: fc.Arbitrary<LargeTable> = fc.record({
  isPaused: fc.boolean(),
  groups: fc.array(fc.array(stretches, { minLength: 2, maxLength: 5 }), { minLength: 1, maxLength: 3 }),
})

/** Builds the table, and works out from the plan alone which events must be reported as lost. */
export async function openTable({ isPaused, groups }: LargeTable): Promise<{ world: LargeWorld; lost: string[] }> {
  const world = await openLargeWorld({ isPaused })
  const lost = groups.flatMap((group, n) => {
    const lastHandled = group.findLastIndex(([fate]) => fate === 'handled')
    return group.flatMap(([fate, length], at) => {
      const ids = world.add(`g${n}`, fate, length)
      return fate === 'unfinished' && (!isPaused || at < lastHandled) ? ids : []
    })
  })
  return { world, lost }
}
