import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { SEEDS } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'
import { openOldApp } from './old-app.ts'
import { readSteps } from './steps.ts'

const PAGE = 'start/adopting.md'
const OTHERS = 'start/other-migrations.md'
const OVERTAKEN = { late: expect.arrayContaining(['export behind']) }

/** The producer writes to a table of its own, from which its relay sends one row every 20 seconds. */
async function openOwnOutbox(seed: number) {
  const unsent: Order[] = []
  const old = await openOldApp(seed, 'SendMessage', (order) => unsent.push(order))
  const relay = (): void => {
    unsent.splice(0, 1).forEach(old.direct)
    old.shop.simulator.scheduler.in(20_000, relay)
  }
  relay()
  await old.shop.deploy(old.route())
  await old.shop.place('a', 'behind')
  return { ...old, unsent }
}

describe.each(SEEDS)('seed %i', (seed) => {
  it.each(['SendMessage', 'Publish', 'PutEvents'] as const)('a producer moves from %s, and back', async (call) => {
    const { shop, state, ...old } = await openOldApp(seed, call)
    const switchTo = async (producer: typeof old.direct, name: string): Promise<void> => {
      await old.fallBehind(name)
      state.isStopped = call !== 'PutEvents'
      if (state.isStopped) await old.drain()
      await shop.deploy(old.producing(producer), { orders: 4 })
      state.isStopped = false
      await shop.place('a')
      await shop.pass(MINUTE)
    }
    const forth = await readSteps(shop, `${PAGE}#5-deploy`)
    await shop.deploy(old.route(), { orders: 2 })
    forth.says("If order matters, stop the producers, and wait until the subscribers' queues are empty")
    await switchTo(old.transact, 'behind')
    shop.record.owed.add('export delayed')
    await shop.perform(() => old.transact({ name: 'delayed', n: 0 }, { deliverAt: shop.now() + 15 * MINUTE }))

    const back = await readSteps(shop, `${OTHERS}#move-a-producer-back`)
    back.says('If order matters, stop the producers. Wait until the outbox has no pending events')
    await switchTo(old.direct, 'behind-again')
    back.says('shows no pending, scheduled or dead events of these producers')
    const open = () => back.type('list --state pending --state scheduled --state dead')
    expect((await open()).words).toContain('order.exported')
    await shop.pass(15 * MINUTE, 2)
    expect((await open()).words).not.toContain('order.exported')
    await shop.deploy({ routes: () => [] }, { orders: 2 })
    expect(await shop.redriveAndFinish()).toEqual({})
    await forth.type('status')
  })

  it('a producer moves from its own outbox table', async () => {
    const { shop, state, unsent, ...old } = await openOwnOutbox(seed)
    const page = await readSteps(shop, `${OTHERS}#from-your-own-outbox-table`)
    page.says('stop the producers, and wait until the old table and the queues are drained')
    state.isStopped = true
    while (unsent.length > 0) await shop.pass(MINUTE, 1)
    await old.drain()
    await shop.deploy(old.producing(old.transact))
    state.isStopped = false
    await shop.place('a')
    expect(await shop.redriveAndFinish()).toEqual({})
    await page.type('status')
  })
})

describe('what the page warns of', () => {
  it('a move without a stop changes only the order', async () => {
    const { shop, ...old } = await openOldApp(1, 'Publish')
    await shop.deploy(old.route(), { orders: 2 })
    await old.fallBehind()
    await shop.deploy(old.producing(old.transact))
    await shop.place('a')
    await shop.deploy(old.producing(old.direct))
    expect(await shop.redriveAndFinish()).toEqual(OVERTAKEN)
  })

  it('new events overtake the rows of an own outbox that was not drained', async () => {
    const { shop, ...old } = await openOwnOutbox(1)
    await shop.deploy(old.producing(old.transact))
    await shop.place('a')
    expect(await shop.redriveAndFinish()).toEqual(OVERTAKEN)
  })

  it.each([
    ['keep its order with one source', 'exports', {}],
    ['split it with two sources', 'other', OVERTAKEN],
    ['split it if only one has moved', undefined, OVERTAKEN],
  ])('two producers of a group %s', async (_, source, audit) => {
    const { shop, state, ...old } = await openOldApp(1)
    const page = await shop.read(`${PAGE}#4-check-the-subscribers`)
    page.says('Move all producers of a group together, and give them one `source`')
    const second = source === undefined ? old.direct : (order: Order) => old.transact(order, { source })
    state.isStopped = true
    await old.drain()
    await shop.deploy({ ...old.route(), ...old.producing((order) => (order.n % 2 ? old.transact : second)(order)) })
    state.isStopped = false
    await old.fallBehind()
    await shop.place('a')
    expect(await shop.redriveAndFinish()).toEqual(audit)
  })

  it.each(['SendMessage', 'Publish'] as const)('after %s, a filter drops unmapped messages unnoticed', async (call) => {
    const { shop, ...old } = await openOldApp(1, call)
    await shop.deploy(old.route((process) => old.publisher(process, false)))
    await shop.deploy(old.producing(old.transact))
    await shop.place('a', 'unmapped')
    expect(await shop.redriveAndFinish()).toEqual({ never: expect.arrayContaining(['export unmapped']) })
  })
})
