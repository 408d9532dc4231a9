import { it } from 'vitest'
import { HOUR } from '../../support/durations.ts'
import { LAST_RELEASE, load } from '../../support/project/released.ts'
import { killAtEachRequest } from '../../support/setups/ordered-group.ts'

it('a consumer of the last release finishes a batch after a current consumer is killed midway', async () => {
  const api = await load(LAST_RELEASE, 'src/index.ts', 'src/consumer/index.ts')
  await killAtEachRequest((shop) => {
    shop.deploy({ api })
    return shop.run(HOUR)
  })
})
