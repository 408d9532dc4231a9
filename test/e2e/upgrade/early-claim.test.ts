import { it } from 'vitest'
import { HOUR } from '../../support/durations.ts'
import { load, programsSince } from '../../support/project/released.ts'
import { killAtEachRequest } from '../../support/setups/ordered-group.ts'

it.for(programsSince('0.1.0-second-build'))(
  'a consumer of release %s finishes a batch after a current-version consumer is killed midway',
  async (release) => {
    const api = await load(release, 'src/index.ts', 'src/consumer/index.ts')
    await killAtEachRequest((shop) => {
      shop.deploy({ api })
      return shop.run(HOUR)
    })
  },
)
