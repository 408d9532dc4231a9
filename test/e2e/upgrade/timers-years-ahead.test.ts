import { expect, it } from 'vitest'
import { DAY } from '../../support/durations.ts'
import { LAST_RELEASE } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

it.each(['g', undefined])(
  'a relay of the last release sends a timer that is nine years ahead, with the group %s',
  async (group) => {
    const world = await createWorld(LAST_RELEASE)
    const [old, now] = [await world.deploy(LAST_RELEASE), await world.deploy('main')]
    const aheadMs = 9 * 365 * DAY
    await now.write(order('a', { timer: 'warranty', group, deliverAt: world.clock.now() + aheadMs }))

    world.clock.skip(aheadMs - DAY)
    await old.deliver()
    expect(world.runs).toEqual([])

    world.clock.skip(DAY)
    for (const version of [old, old]) await version.deliver()
    expect(world.finished('mail')).toEqual(['a'])
    await now.deliver()
    expect(world.consumed.map((event) => Reflect.get(event, 'group'))).toEqual([group, group])
  },
)
