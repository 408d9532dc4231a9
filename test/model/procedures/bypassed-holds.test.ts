import { describe, expect, it } from 'vitest'
import { redrive } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { openDeployments } from '../renames/deployments.ts'
import { openMove } from './moving.ts'
import { openRenaming, printed } from './renaming.ts'

/** `charge` holds the group with its dead letter `a`, and `b` is parked for it. */
async function hold() {
  const site = await openRenaming('consumer', ['charge', 'refund:refund:order.canceled'])
  site.shop.app.refused.add('charge a')
  await site.write('a', 'b')
  site.shop.fix()
  return site
}

describe('a consumer is renamed while a group is held', () => {
  const MOVE = 'redrive --handler shop/charge --as store/charge --yes'

  async function rename() {
    const site = await hold()
    await site.shop.deploy({ consumers: { shop: { name: 'store' } } }, { overlapMs: 0 })
    return site
  }

  it.each([
    ['its own handler', 'c', 'charge c'],
    ['another handler', 'c:order.canceled', 'refund c'],
  ])('`redrive` keeps the events that %s has overtaken, until --out-of-order', async (_, event, effect) => {
    const site = await rename()
    await site.write(event)
    const { words } = await site.type(MOVE, 1)
    expect(words).toContain('--out-of-order')
    expect(words).not.toContain('follows in order')
    await site.settle()
    expect(site.effects()).toEqual([effect])

    for (const command of ['status', 'dead-letters', `show ${site.shop.written[0]?.id}`]) {
      const advice = await site.type(command, command.startsWith('show') ? 0 : 1)
      expect(advice.words, command).toContain('decide whether its dead letters should still run')
      expect(printed(advice, 'redrive'), command).toEqual([])
    }

    await site.type(`${MOVE} --out-of-order`)
    await site.settle()
    expect(site.effects()).toEqual([effect, 'charge a', 'charge b'])
    await site.expectCalm()
  })

  it('`redrive` keeps a parked event that its own handler has overtaken', async () => {
    const site = await hold()
    await site.write('c:order.canceled')
    await site.shop.deploy({ consumers: { shop: { name: 'store' } } }, { overlapMs: 0 })
    await site.write('d:order.canceled')
    await site.type('redrive --handler shop/refund --as store/refund --yes', 1)
  })

  it('the command of `status` releases a group that nothing has overtaken', async () => {
    const site = await rename()
    const command = printed(await site.type('status', 1), 'redrive').at(-1)
    expect(command).toContain('--as store/charge')
    await site.type(`${command} --yes`)
    await site.write('c')
    expect(site.effects()).toEqual(['charge a', 'charge b', 'charge c'])
    await site.expectCalm()
  })

  it('the guide releases the group first', async () => {
    const site = await hold()
    const page = await site.read('charge', 'charge')
    page.says('Before you rename a consumer, [release its held groups]')
    await site.type('redrive --all --yes')
    await site.shop.deploy({ consumers: { shop: { name: 'store' } } })
    await site.write('c:order.canceled')
    expect(site.effects()).toEqual(['charge a', 'charge b', 'refund c'])
    await site.expectCalm()
  })
})

describe('handlers move while a group is held', () => {
  async function move(site: Awaited<ReturnType<typeof hold>>, ...names: readonly string[]): Promise<void> {
    const { addConsumer, drain, switchOver, page } = await openMove(site.shop, ({ name }) => names.includes(name))
    page.says('[Release the held groups]')
    await addConsumer()
    await drain()
    await switchOver()
    await site.write('c:order.canceled')
  }

  it('`redrive` keeps the dead letter that the other moved handler has overtaken', async () => {
    const site = await hold()
    await move(site, 'charge', 'refund')
    expect((await site.type('redrive --all --yes', 1)).words).toContain('not held for shop/refund')
    await site.settle()
    expect(site.effects()).toEqual(['refund c'])

    await site.type('redrive --all --out-of-order --yes')
    await site.settle()
    expect(site.effects()).toEqual(['refund c', 'charge a', 'charge b'])
  })

  it.each(['charge', 'refund'])(
    'it needs no flag if %s moves alone, because two queues have no common order',
    async (name) => {
      const site = await hold()
      await move(site, name)
      await site.type('redrive --all --yes')
      await site.settle()
      expect(site.effects().sort()).toEqual(['charge a', 'charge b', 'refund c'])
    },
  )
})

it("a worker's group stays held after the worker is renamed", async () => {
  const site = openDeployments({ runner: 'worker', first: ['book'], handler: () => ({ maxAttempts: 1 }) })
  site.failing.add('book g1')
  site.write('g')
  await site.pass(MINUTE)
  site.deploy(['d/book'])
  site.failing.clear()
  site.write('g')
  await site.pass(3 * MINUTE)
  expect(site.effects).toEqual([])

  await site.operate((system) => redrive(system, { by: 'ann', select: { handler: 'c/book' }, as: 'd/book' }))
  await site.pass(3 * MINUTE)
  expect(site.effects).toEqual(['book g1', 'book g2'])
})
