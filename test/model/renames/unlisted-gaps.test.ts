import { expect, it } from 'vitest'
import { discardRelated, verify } from '../../../src/ops/index.ts'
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
  const { id } = site.write()
  await site.pass(MINUTE / 2)
  site.failing.clear()
  site.deploy(next)
  await site.pass(2 * MINUTE)

  const { warnings = [] } = await site.operate((system) => verify(system, { ...REPAIR, dryRun: true }))
  return { site, id, named: warnings.filter((text) => text.includes(id)) }
}

it.each([false, true])(
  "a worker's repair names an event that a renamed handler has missed, and a discard protects it (skipped: %s)",
  async (retries) => {
    const { site, id, named } = await missOne(['ship', 'record:book', 'totals'], retries)
    expect(named).toContainEqual(expect.stringContaining('c/record may be a new name'))

    await site.operate((system) => discardRelated(system, { id }, { ...BY, handler: 'c/record' }))
    await site.operate((system) => verify(system, REPAIR))
    await site.pass(2 * MINUTE)
    expect(site.effects.filter((one) => one.endsWith(' k3')).sort()).toEqual(['book k3', 'ship k3', 'totals k3'])
  },
)

it('it names none for a handler that was only added', async () => {
  expect((await missOne([...OLD, 'totals'])).named).toEqual([])
})
