import { expect, it } from 'vitest'
import { createRelay } from '../../../src/relay/index.ts'
import { playFault, SHAPES, type Shape } from '../../model/routes/brief-fault.ts'
import { load } from '../../support/project/released.ts'

it.each(Object.keys(SHAPES) as Shape[])(
  'with %s, relays that know no retries can share the queues with new ones during a fault',
  async (shape) => {
    const released = await load('0.8.0', 'src/relay/index.ts')
    const result = await playFault({ shape, seconds: 10, rate: 8, versions: [createRelay, released.createRelay] })
    expect(result).toMatchObject({ lost: 0, reordered: 0, duplicates: 0, errors: 0 })
    expect(result.instances).toBeGreaterThan(1)
    expect(result.wakeUps).toBeGreaterThan(0)
  },
)
