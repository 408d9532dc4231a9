import { describe, expect, it } from 'vitest'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { runWorker } from '../../../src/worker/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { REGION, silent } from '../simulator/simulator.ts'
import { kindsOf, waitForStatus } from './harness/check.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

const SECTION = 'guides/changes.md#rename-a-handler'

/** Steps 3 and 4, as a canary deployment. */
async function rename(shop: Shop, name: 'charge' | 'confirm'): Promise<void> {
  const { handlers: old = [] } = shop.stack().consumers['shop'] ?? {}
  const handlers = old.map((one) => (one.name === name ? shop.app[name]('send-confirmation') : one))
  await shop.deploy({ consumers: { shop: { handlers } } }, { overlapMs: 10 * MINUTE, orders: 10 })
  await shop.place('held')
  shop.fix()
  const page = await shop.read(SECTION, { 'shop/confirm': `shop/${name}` })
  await page.confirm('redrive --handler shop/confirm --as')
  await page.next('discard')
}

/** Renames `confirm` in a worker whose other handler has a dead letter. Workers poll, so this takes only seconds. */
async function renameInWorker(seed: number, mistake?: 'late redrive' | 'overlap' | 'busy') {
  const shop = openShop(seed, () => ({ produce }))
  const { app, simulator } = shop
  const connect = (role: 'writer' | 'consumer') => {
    const process = simulator.spawn(role)
    return { client: simulator.dynamo.clientFor(process), clock: process.clock, tableName: 'outbox' }
  }
  async function produce(order: Order): Promise<void> {
    const outbox = createOutbox({ ...connect('writer'), delivery: 'worker' })
    await outbox.transact({ events: [eventOf('order.placed', order, { source: 'jobs' })] })
    for (const effect of ['confirm', 'print']) shop.record.owed.add(`${effect} ${order.name}`)
  }
  const start = (name: string) => {
    const stop = new AbortController()
    const table = connect('consumer')
    const ledger = createLedger({ ...table, tableName: 'ledger' })
    const stopMidway = (order: Order): [] => {
      if (name === 'confirm' && order.name === 'last') stop.abort()
      return []
    }
    const handlers = [app.confirm(name, { followUps: stopMidway }), app.handler('order.placed', 'print')]
    const options = { name: 'jobs', source: 'jobs', region: REGION, logger: silent, signal: stop.signal }
    const running = runWorker({ ...table, ...options, ledger, handlers })
    return async () => {
      stop.abort()
      await running
    }
  }
  const where = '--worker-source jobs --ledger-table ledger'
  const redrive = async (): Promise<void> => {
    const page = await shop.read(SECTION, { 'shop/confirm': 'worker' })
    page.says('the dead letters of all handlers with `--handler worker`')
    expect((await page.confirm('redrive')).words).toContain('1 dead letter redriven')
    await shop.pass(15_000)
  }
  const stopOld = start('confirm')
  app.refused.add('print refused')
  await shop.place(undefined, 'refused')
  await shop.pass(15_000)
  shop.fix()
  if (mistake !== 'late redrive') await redrive()
  const page = await shop.read(SECTION, { 'shop/': 'jobs/', '--handler': `${where} --handler` })
  page.says('Stop all old workers before you start a new one')
  page.says('stop its producers, and wait until `status` shows 0 rows for `workers`')
  if (mistake === 'busy') await shop.place(undefined, 'last')
  shop.traffic.isOn = false
  await shop.pass(15_000)
  if (mistake !== 'busy') expect((await shop.type(`status ${where}`, 'any')).words).toContain('workers jobs 0 rows')
  if (mistake !== 'overlap') await shop.perform(stopOld)
  page.says('Then start their producers again')
  shop.traffic.isOn = true
  await shop.pass(3000)
  const stopNew = start('send-confirmation')
  await shop.pass(10_000, 12)
  await shop.perform(stopOld)
  if (mistake === 'late redrive') await redrive()
  await page.confirm('redrive --handler shop/confirm --as')
  await page.next('discard')
  shop.traffic.isOn = false
  await shop.pass(30_000)
  await shop.type(`status ${where}`)
  await shop.perform(stopNew)
  return shop.audit()
}

describe.each(SEEDS)('seed %i', (seed) => {
  it('a handler is renamed in a canary deployment, and takes its dead letter along', async () => {
    const shop = openShop(seed)
    const page = await shop.read(SECTION)
    await shop.start()
    page.says('no retrying or waiting events for **any** handler of the consumer')
    shop.app.failing.clear()
    await waitForStatus(shop, ({ retrying, waiting }) => retrying + waiting > 0)
    await rename(shop, 'confirm')
    expect(await shop.redriveAndFinish(['held'])).toEqual({})
  })

  it('a handler that holds its groups is renamed without losing their order', async () => {
    const shop = openShop(seed)
    await shop.start()
    shop.fix()
    await (await shop.read(SECTION, { confirm: 'charge' })).confirm('redrive --handler shop/confirm')
    await waitForStatus(shop, ({ retrying, waiting, parked }) => retrying + waiting + parked > 0)
    await rename(shop, 'charge')
    expect(await shop.redriveAndFinish(['dead'])).toEqual({})
  })

  it("a worker's handler is renamed", async () => {
    expect(await renameInWorker(seed)).toEqual({})
  })
})

it('without the first two steps, a held group keeps its order, but a retry of another handler runs twice', async () => {
  const shop = openShop(1)
  await shop.start()
  await rename(shop, 'charge')
  const { late, twice } = await shop.redriveAndFinish(['dead'])
  expect(late).toBeUndefined()
  expect(twice).toEqual(['charge retrying', 'prepare-parcel retrying'])
})

it.each([
  ['a retry', {}, 'has not tried'],
  ['a rate limit', { rateLimit: { runs: 1, perSeconds: 300 } }, 'at their turn'],
])('if events waited for %s during a rename, the advice of `status` loses none', async (_, options, symptom) => {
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
  expect((await shop.type('status', 1)).words).toMatch(new RegExp(`${symptom}.* follow "Rename a handler"`))

  const page = await shop.read(SECTION)
  await page.confirm('redrive --handler shop/confirm --as')
  await page.next('discard')
  expect(await shop.finish()).toEqual({})
})

it("in a worker, a later redrive of another handler's dead letter runs the renamed one again", async () => {
  expect(await renameInWorker(1, 'late redrive')).toEqual({ twice: ['confirm refused'] })
})

it('an event that the old worker leaves half done runs under both names', async () => {
  expect(await renameInWorker(1, 'busy')).toEqual({ twice: ['confirm last'] })
})

it('old and new workers that overlap run events under both names', async () => {
  expect(kindsOf((await renameInWorker(1, 'overlap')).twice)).toEqual(['confirm'])
})

describe.each([
  ['is paused', {}],
  ['has a backlog', { rateLimit: { runs: 1, perSeconds: 60 } }],
])('if another handler %s', (_, options) => {
  async function renameBeside(waits: boolean) {
    const shop = openShop(1, (app) => ({
      consumers: { shop: { handlers: [app.charge('charge', options), app.confirm(), app.remind()] } },
    }))
    const isPaused = !('rateLimit' in options)
    const resume = async () => isPaused && (await shop.type('resume shop/charge --yes'))
    shop.traffic.isOn = false
    if (isPaused) await shop.type('pause shop/charge --reason down --yes')
    for (let n = 0; n < 6; n++) await shop.place(undefined, `kept${n}`)
    await shop.pass(MINUTE / 2)
    const page = await shop.read(SECTION)
    page.says('no pause, no backlog, and no retrying or waiting events for **any** handler of the consumer')
    const { words } = await shop.type('status', 'any')
    expect(words).toMatch(isPaused ? /paused/ : /backlog/i)
    if (waits) {
      await resume()
      await waitForStatus(shop, () => true)
      await shop.pass(6 * MINUTE)
    }
    const handlers = [shop.app.charge('charge', options), shop.app.confirm('send-confirmation'), shop.app.remind()]
    await shop.deploy({ consumers: { shop: { handlers } } })
    if (!waits) await resume()
    return shop.finish()
  }

  it('a rename repeats the events that are still queued for it', async () => {
    expect(kindsOf((await renameBeside(false)).twice)).toEqual(['confirm'])
  })

  it('a rename repeats nothing once that has ended', async () => {
    expect(await renameBeside(true)).toEqual({})
  })
})

it("after a consumer's rename, a replay to any of its handlers repeats effects", async () => {
  const shop = openShop(1)
  await shop.pass(3 * MINUTE)
  await shop.place('a', 'before')
  await shop.pass(3 * MINUTE, 0)
  await shop.deploy({ consumers: { shop: { name: 'store' } } }, { overlapMs: 3 * MINUTE })
  await shop.pass(3 * MINUTE)
  const page = await shop.read('operate/lost-events.md', {
    'shop/send-confirmation shop/reserve-stock': 'store/confirm',
  })
  expect(await shop.finish()).toEqual({})
  expect((await page.next('replay --missing')).words).toContain('has already handled')
  expect((await shop.finish()).twice).toContain('confirm before')
})
