import { describe, expect, it } from 'vitest'
import type { Decode } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import { EXPORTED, openOldApp } from './old-app.ts'
import { readSteps } from './steps.ts'

const SECTION = 'start/other-migrations.md#cut-over-without-losing-or-duplicating-events'

/** The producer uses the outbox from its first message on, with a route to the old queue. */
async function openRouted(seed: number) {
  const old = await openOldApp(seed)
  old.state.isStopped = true
  await old.shop.deploy({ ...old.route(), ...old.producing(old.transact) }, { orders: 1 })
  old.state.isStopped = false
  return old
}

describe.each([
  ['sends directly, as to a Powertools function', openOldApp],
  ["has moved to body: 'data'", openRouted],
])('if the producer %s', (_, open) => {
  async function cutOver(seed: number, stops: boolean) {
    const { shop, state, ...old } = await open(seed)
    const page = await readSteps(shop, SECTION)
    await old.fallBehind()
    if (stops) page.says('Stop the producers')
    state.isStopped = stops
    if (stops) await old.drain()
    page.says('If the outbox has a route to the old queue, remove it in the same deployment')
    await shop.deploy({ consumers: { exports: old.successor }, routes: () => [] })
    if (open === openOldApp) await shop.deploy(old.producing(old.transact))
    state.isStopped = false
    await shop.place('a')
    await old.drain()
    state.isSubscribed = false
    const audit = await shop.redriveAndFinish()
    page.says('Wait a minute')
    await shop.pass(MINUTE)
    await page.type('verify --after-seconds 60')
    return { audit, resent: shop.counts.get('markFailed') ?? 0 }
  }

  it.each(SEEDS)('each event is handled once, in order (seed %i)', async (seed) => {
    expect((await cutOver(seed, true)).audit).toEqual({})
  })

  it('skipping the stop loses the order, but no event', async () => {
    const { audit, resent } = await cutOver(5, false)
    const { twice = [], ...rest } = audit
    expect(rest).toEqual({ late: expect.arrayContaining(['export behind']) })
    expect(twice.length).toBeLessThanOrEqual(open === openRouted ? resent : 0)
  })
})

it("a disabled mapping keeps new events behind the old queue's backlog", async () => {
  const { shop, ...old } = await openRouted(1)
  // No transaction lasts, so the relay resends nothing.
  shop.simulator.stopFaults()
  await old.fallBehind()
  await shop.deploy({ consumers: { exports: { ...old.successor, isEnabled: false } }, routes: () => [] }, { orders: 0 })
  await shop.place('a')
  await old.drain()
  await shop.deploy({ consumers: { exports: { isEnabled: true } } })
  expect(await shop.redriveAndFinish()).toEqual({})
})

describe('what the page warns of', () => {
  it('both consumers handle each event if the old route stays', async () => {
    const { shop, successor } = await openRouted(1)
    await shop.deploy({ consumers: { exports: successor } })
    await shop.place('a', 'next')
    expect(await shop.redriveAndFinish()).toEqual({ twice: expect.arrayContaining(['export next']) })
  })

  it('without the stop, an event that the relay resends reaches both consumers', async () => {
    const { shop, ...old } = await openRouted(1)
    const losesResponses = old.route((process) => {
      const publisher = old.publisher(process)
      const lost = { status: 'failed', reason: 'TimeoutError' } as const
      return { ...publisher, publish: async (messages) => (await publisher.publish(messages)).map(() => lost) }
    })
    await shop.deploy(losesResponses, { orders: 0 })
    await shop.place(undefined, 'resent')
    await shop.pass(5000, 0)
    await shop.deploy({ consumers: { exports: old.successor }, routes: () => [] }, { orders: 0 })
    expect(await shop.redriveAndFinish()).toEqual({ twice: ['export resent'] })
  })

  const decode: Decode = (body) => {
    const data = JSON.parse(body)
    return { source: 'old', id: data.name, type: EXPORTED, data }
  }
  const dead = {
    never: expect.arrayContaining(['export plain']),
    status: expect.arrayContaining([expect.stringContaining('dead letter')]),
  }
  it.each([
    ['become dead letters', {}, dead],
    ['are handled with `decode`', { decode }, {}],
  ])('in a consumer on the queue of a Powertools function, plain messages %s', async (_, options, audit) => {
    const { shop, state, successor } = await openOldApp(1)
    await shop.deploy({ consumers: { old: { ...successor, ...options } } })
    state.isSubscribed = false
    await shop.place('a', 'plain')
    await shop.pass(MINUTE)
    expect(await shop.redriveAndFinish()).toEqual(audit)
  })
})

it.each([
  ['has each effect once if no timer fires during the deployment', 10 * MINUTE, []],
  ['otherwise gives some timers to both consumers', 0, ['export']],
])('a cut-over behind a topic %s', async (_, delayMs, repeated) => {
  const subscriber = (app: Shop['app']) => ({ handlers: [app.handler(EXPORTED, 'export')], topic: 'exports' })
  const shop = openShop(1, (app) => ({ consumers: { old: subscriber(app) } }))
  const page = await shop.read(SECTION)
  shop.traffic.isOn = false
  shop.owes[EXPORTED] = ['export']
  const timers = Array.from({ length: 30 }, (_, n) =>
    eventOf(EXPORTED, { name: `t${n}`, n }, { deliverAt: shop.now() + delayMs + 2 * MINUTE + n * 4000 }),
  )
  await shop.perform(() => shop.publish(...timers))
  await shop.pass(2 * MINUTE)
  page.says('Choose a time at which no [timer](../guides/timers.md) fires')
  const consumers = { old: { topic: undefined, route: false }, exports: subscriber(shop.app) } as const
  await shop.deploy({ consumers }, { overlapMs: MINUTE })
  const { twice, ...rest } = await shop.finish()
  expect(kindsOf(twice)).toEqual(repeated)
  if (delayMs > 0) expect(rest).toEqual({})
})
