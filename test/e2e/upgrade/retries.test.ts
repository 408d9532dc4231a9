import { expect, it } from 'vitest'
import { createRelay } from '../../../src/relay/index.ts'
import { playFault, SHAPES, type Shape } from '../../model/routes/brief-fault.ts'
import { LAST_RELEASE, load } from '../../support/project/released.ts'

it.each(Object.keys(SHAPES) as Shape[])(
  'with %s, relays of the last release can share the queues with current ones during a fault',
  async (shape) => {
    const released = await load(LAST_RELEASE, 'src/relay/index.ts')
    const result = await playFault({ shape, seconds: 10, rate: 8, versions: [createRelay, released.createRelay] })
    expect(result).toMatchObject({ lost: 0, reordered: 0, duplicates: 0, errors: 0 })
    expect(result.instances).toBeGreaterThan(1)
    expect(result.wakeUps).toBeGreaterThan(0)
  },
)
