import { describe, expect, it } from 'vitest'
import { DAY, MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { untilSent } from './harness/incidents.ts'
import { openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { DeployedConsumer } from './harness/stack.ts'

const [SEED = 1] = SEEDS
const BRIEFLY = { orders: 2 }
const QUIETLY = { orders: 0 }

/** Adds the consumer `mail`, rolls that back, and deploys it again after `meanwhile`. Stops before the replay. */
async function rollBackConsumer(shop: Shop, again: Partial<DeployedConsumer>, meanwhile = () => shop.pass(MINUTE)) {
  const mail = { handlers: [shop.app.handler('order.placed', 'send-confirmation', { effect: 'survey' })] }
  await untilSent(shop)
  const deployedAt = new Date(shop.now()).toISOString()
  await shop.deploy({ consumers: { mail } }, QUIETLY)
  shop.owes['order.placed'] = ['charge', 'confirm', 'prepare-parcel', 'survey']
  await shop.place('a', 'handled')
  await shop.pass(3 * MINUTE)
  await shop.deploy({ consumers: { mail: undefined } }, BRIEFLY)
  shop.queuesOf('mail').queue.purge()
  await shop.place('a', 'missed')
  await meanwhile()

  await shop.deploy({ consumers: { mail: { ...mail, ...again } } }, BRIEFLY)
  await shop.place('a')
  const page = await shop.read('guides/changes.md#roll-back', { 'shop/send': 'mail/send', '2h': deployedAt })
  await page.confirm('redrive --handler shop/-')
  await page.confirm('redrive --handler relay')
  await shop.pass(3 * MINUTE, 1)
  return page
}

describe('a rollback has removed a consumer', () => {
  const RETAINED = { ledgerTable: 'mail-ledger' }

  it.each(SEEDS)('with its retained ledger, it gets each event once (seed %i)', async (seed) => {
    const shop = openShop(seed)
    await shop.start()
    const page = await rollBackConsumer(shop, RETAINED)
    page.says('pass its retained ledger as `ledgerTable`')
    expect((await page.next('replay')).words).not.toContain('is younger than')
    const { late, ...rest } = await shop.redriveAndFinish()
    expect(kindsOf(late)).toEqual(['survey'])
    expect(rest).toEqual({})
  })

  it('with a new ledger, the dry run warns, and the replay repeats what it had handled', async () => {
    const shop = openShop(SEED)
    const page = await rollBackConsumer(shop, {})
    expect((await page.peek('replay')).words).toMatch(/mail-v2-ledger was created .* is younger than \d+ events/)
    await page.next('replay')
    expect((await shop.finish()).twice).toContain('survey handled')
  })

  it.each([
    [6, []],
    [9, expect.arrayContaining(['survey missed'])],
  ])('a recovery after %i days finds the missed events only within `keepRelayed`', async (days, lost) => {
    const shop = openShop(SEED)
    const page = await rollBackConsumer(shop, RETAINED, async () => {
      await shop.pass(days * DAY, 0)
      shop.expire()
    })
    page.says('within `keepRelayed` of the rollback')
    await page.next('replay', 'any')
    const { never = [], twice = [] } = await shop.finish()
    expect({ never, twice }).toEqual({ never: lost, twice: [] })
  })
})
