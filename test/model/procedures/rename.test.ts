import { describe, expect, it } from 'vitest'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import { openRenaming, printed, RUNNERS } from './renaming.ts'
import { openWorkerShop, WORKER_FLAGS } from './worker-shop.ts'

const SECTION = 'guides/changes.md#rename-a-handler'

/** All steps, as a canary deployment. */
async function rename(shop: Shop, name: 'charge' | 'confirm'): Promise<void> {
  const { handlers: old = [] } = shop.stack().consumers['shop'] ?? {}
  const handlers = old.map((one) => (one.name === name ? shop.app[name]('send-confirmation') : one))
  await shop.deploy({ consumers: { shop: { handlers } } }, { overlapMs: 10 * MINUTE, orders: 10 })
  await shop.place('held')
  shop.fix()
  // `confirm` only notifies, and lets its group go on.
  await moveEvents(shop, {
    'shop/confirm': `shop/${name}`,
    ...(name === 'confirm' && { redrive: 'redrive --out-of-order' }),
  })
}

/** Steps 2 to 4. */
async function moveEvents(shop: Shop, names: Record<string, string> = {}, retryMs = 10 * MINUTE): Promise<void> {
  const page = await shop.read(SECTION, names)
  await page.confirm('redrive --handler shop/confirm --as')
  page.says('when its retry is due')
  await shop.pass(retryMs, 0)
  await page.confirm('redrive --handler shop/send-confirmation')
  page.says('First let the new name handle them')
  await shop.pass(retryMs, 0)
  await page.next('discard')
}

describe.each(SEEDS)('seed %i', (seed) => {
  it('a handler is renamed in a canary deployment, and takes its dead letter and its retry along', async () => {
    const shop = openShop(seed)
    await shop.start()
    await rename(shop, 'confirm')
    // Its retry was a dead letter for a while, and it lets its groups go on behind those.
    const { late = [], ...rest } = await shop.redriveAndFinish(['held'])
    expect({ ...rest, late: late.filter((one) => one !== 'confirm retrying') }).toEqual({ late: [] })
  })

  it('a handler that holds its groups is renamed while another one retries', async () => {
    const shop = openShop(seed)
    await shop.start()
    await rename(shop, 'charge')
    expect(await shop.redriveAndFinish(['dead'])).toEqual({})
  })

  it("a worker's handler is renamed while old and new workers overlap", async () => {
    const { shop, start: startWorker } = openWorkerShop(seed, ['confirm', 'print'])
    const { app } = shop
    const start = (name: string) =>
      startWorker([app.confirm(name, { backoff: { firstSeconds: 40 } }), app.handler('order.placed', 'print')])

    const stopOld = start('confirm')
    app.refused.add('print unprinted').add('confirm dead')
    app.failing.add('confirm retrying')
    for (const name of ['unprinted', 'dead', 'retrying']) await shop.place(undefined, name)
    await shop.pass(10_000)
    const stopNew = start('send-confirmation')
    await shop.pass(15_000, 12)
    await shop.perform(stopOld)
    shop.fix()

    await moveEvents(shop, { 'shop/': 'jobs/', '--handler': `${WORKER_FLAGS} --handler` }, MINUTE)
    await shop.type(`redrive ${WORKER_FLAGS} --handler jobs/print --yes`)
    shop.traffic.isOn = false
    await shop.pass(30_000)
    await shop.type(`status ${WORKER_FLAGS}`)
    await shop.perform(stopNew)
    expect(await shop.audit()).toEqual({})
  })
})

it.each([
  ['a retry', {}],
  ['a rate limit', { rateLimit: { runs: 1, perSeconds: 300 } }],
])('if events waited for %s during a rename, the advice of `status` loses none', async (_, options) => {
  const versionWith = (app: Shop['app'], name: string) => ({
    consumers: { shop: { handlers: [app.charge(), app.confirm(name, options), app.remind()] } },
  })
  const shop = openShop(1, (app) => versionWith(app, 'confirm'))
  shop.traffic.isOn = false
  shop.app.refused.add('confirm refused')
  shop.app.failing.add('confirm waiting')
  for (const name of ['refused', 'waiting']) {
    await shop.place(name, name)
    await shop.pass(MINUTE / 2)
  }

  await shop.deploy(versionWith(shop.app, 'send-confirmation'), { overlapMs: 0 })
  shop.fix()
  await shop.pass(300 * MINUTE)
  expect((await shop.type('status', 1)).words).toContain('step 2 of "Rename a handler"')

  await moveEvents(shop)
  expect(await shop.finish()).toEqual({})
})

it.each([
  ['is paused', {}],
  ['has a backlog', { rateLimit: { runs: 1, perSeconds: 60 } }],
])('a rename repeats no event that is still queued because another handler %s', async (_, options) => {
  const versionWith = (app: Shop['app'], name: string) => ({
    consumers: { shop: { handlers: [app.charge('charge', options), app.confirm(name), app.remind()] } },
  })
  const shop = openShop(1, (app) => versionWith(app, 'confirm'))
  const isPaused = !('rateLimit' in options)
  shop.traffic.isOn = false
  if (isPaused) await shop.type('pause shop/charge --reason down --yes')
  for (let n = 0; n < 6; n++) await shop.place(undefined, `kept${n}`)
  await shop.pass(MINUTE / 2)
  expect((await shop.type('status', 'any')).words).toMatch(isPaused ? /paused/ : /backlog/i)

  await shop.deploy(versionWith(shop.app, 'send-confirmation'))
  if (isPaused) await shop.type('resume shop/charge --yes')
  expect(await shop.finish()).toEqual({})
})

it("after a consumer's rename, `replay --missing` keeps what the old name has handled", async () => {
  const shop = openShop(1)
  await shop.pass(3 * MINUTE)
  await shop.place('a', 'before')
  await shop.pass(3 * MINUTE, 0)
  await shop.deploy({ consumers: { shop: { name: 'store' } } }, { overlapMs: 3 * MINUTE })
  await shop.pass(3 * MINUTE)
  const page = await shop.read('guides/changes.md#send-missed-events', { 'shop/send-confirmation': 'store/confirm' })
  expect(await shop.finish()).toEqual({})
  expect((await page.next('replay --missing', 1)).words).toContain('may repeat')
  expect(await shop.finish()).toEqual({})
})

it('a paused handler is renamed, and every command names the pause that its events wait for', async () => {
  const site = await openRenaming('consumer', ['confirm'])
  await site.write('before')
  await site.type('pause @confirm --reason down --yes')
  await site.shop.pass(MINUTE, 0)
  await site.write('a')
  await site.deploy(['send-confirmation:confirm'])
  // By then, `verify` expects only the new name to take an event.
  await site.shop.pass(3 * HOUR, 0)
  await site.shop.place('other', 'b')
  await site.shop.pass(30 * MINUTE, 0)
  expect(site.effects()).toEqual(['confirm before'])

  const waits = 'shop/send-confirmation has taken its place, and waits until the pause of shop/confirm ends'
  expect((await site.type('resume @send-confirmation --yes', 1)).words).toContain(waits)
  expect((await site.type(`show ${site.shop.written.at(-1)?.id}`)).words).toContain(waits)
  expect(await site.shop.json('verify --after-seconds 600')).toMatchObject({ ok: true, unaccounted: 0, waiting: 2 })

  const page = await site.read('confirm', 'send-confirmation')
  page.says('Run `resume` with the former name, which `status` prints')
  await site.type(`${printed(await site.type('status', 1), 'resume')[0]} --yes`)
  await site.shop.pass(10 * MINUTE, 0)
  expect(site.effects().sort()).toEqual(['confirm a', 'confirm b', 'confirm before'])
  await site.expectCalm()
})

describe.each(RUNNERS)('in a %s, no command and no alarm follows', (runner) => {
  it.each([
    ['a rename', ['charge', 'send:mail'], 'mail b'],
    ['a rename with an addition', ['charge', 'send:mail', 'index'], 'index b'],
    ['a removal', ['charge'], 'charge b'],
  ])('%s', async (_, next, effect) => {
    const site = await openRenaming(runner, ['charge', 'mail'])
    await site.write('a')
    await site.deploy(next)
    await site.write('b')
    await site.expectCalm()
    await site.type('verify --after-seconds 0')
    expect(site.effects()).toContain(effect)
    expect(site.effects().filter((one) => one.endsWith(' a'))).toEqual(['charge a', 'mail a'])
  })
})

it('a timer from before a rename runs in the new name, without a command or an alarm', async () => {
  const site = await openRenaming('consumer', ['mail'])
  const { shop } = site
  await site.write('a')
  await shop.perform(() =>
    shop.publish(eventOf('order.placed', { name: 'timer', n: 2 }, { deliverAt: shop.now() + 3 * HOUR })),
  )
  await site.deploy(['send:mail'])
  await site.write('b')
  await shop.pass(3 * HOUR, 0)
  await site.expectCalm()
  await site.type('verify --after-seconds 0')
  expect(site.effects()).toEqual(['mail a', 'mail b', 'mail timer'])
})
