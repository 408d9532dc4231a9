import { expect, it } from 'vitest'
import { verify } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { type HandlerSpec, openDeployments } from './deployments.ts'

const BY = { by: 'ann', reason: 'done' }
const REPAIR = { afterSeconds: 0, onEstimate: () => true, repair: BY, force: true }
const OLD = ['ship', 'book']

/** A worker runs `next`, the old version for one event, and `next` again. With `retries`, that event spans the return. */
async function missOne(next: readonly HandlerSpec[], retries = false) {
  const site = openDeployments({ runner: 'worker', first: OLD, workers: 1 })
  for (const version of [next, OLD]) {
    site.write()
    await site.pass(MINUTE / 2)
    site.deploy(version)
    await site.pass(MINUTE / 2)
  }
  if (retries) site.failing.add('ship k3')
  site.write()
  await site.pass(MINUTE / 2)
  site.failing.clear()
  site.deploy(next)
  await site.pass(2 * MINUTE)

  const { warnings = [] } = await site.operate((system) => verify(system, { ...REPAIR, dryRun: true }))
  return { site, leftOut: warnings.flatMap((text) => /--also (\S+)\./.exec(text)?.[1] ?? []).sort() }
}

it.each([false, true])(
  "after a short rollback, a worker's repair sends an event only to the handler in `also` (skipped: %s)",
  async (retries) => {
    const { site, leftOut } = await missOne(['ship', 'record:book', 'totals'], retries)
    expect(leftOut).toEqual(['c/record', 'c/totals'])

    const result = await site.operate((system) => verify(system, { ...REPAIR, also: ['c/totals'] }))
    expect([result.repaired, result.unrepaired]).toEqual([1, undefined])
    await site.pass(2 * MINUTE)
    expect(site.effects.filter((one) => one.endsWith(' k3')).sort()).toEqual(['book k3', 'ship k3', 'totals k3'])
  },
)

it('it does not leave out a handler that was only added', async () => {
  expect((await missOne([...OLD, 'totals'])).leftOut).toEqual([])
})
