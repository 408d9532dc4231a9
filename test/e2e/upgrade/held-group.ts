import type { Untyped } from '../../support/project/released.ts'
import type { Scene } from './change.ts'
import { HOLD, order } from './world.ts'

export const inGroup = (name: string) => order(name, { group: 'ann' })

/** Event `g1` is a dead letter, and `g2` and `g3` are parked behind it. Returns their ids. */
export const heldGroup: Scene<string[]> = {
  name: 'a held group',
  mail: HOLD,
  play: async ({ old, troubles }) => {
    troubles.set('g1', 'dead')
    const { events } = await old.write(...['g1', 'g2', 'g3'].map(inGroup))
    await old.deliver()
    return events.map(({ id }: Untyped) => id)
  },
}
