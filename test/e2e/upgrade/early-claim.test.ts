import { it } from 'vitest'
import { killAtEachRequest } from '../../support/ordered-group.ts'
import { load, programsSince } from '../../support/released.ts'
import { HOUR } from '../../support/wired-shop.ts'

it.for(programsSince('a141603'))(
  'a consumer of release %s finishes a batch after a current-version consumer is killed midway',
  async (release) => {
    const api = await load(release, 'src/index.ts', 'src/consumer/index.ts')
    await killAtEachRequest((shop) => {
      shop.deploy({ api })
      return shop.run(HOUR)
    })
  },
)
