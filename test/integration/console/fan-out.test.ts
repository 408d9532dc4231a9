import { expect, test } from 'vitest'
import { readEffectTotals, readEventDetails } from '../../../src/console/views/event-details.ts'
import { retriesIn } from '../../../src/console/views/figures.ts'
import { isPaging } from '../../../src/console/views/fold.ts'
import { readHealth } from '../../../src/console/views/health.ts'
import { on } from '../../../src/consumer/index.ts'
import { listRetries, type Retry } from '../../../src/ops/index.ts'
import { correctFailingSince } from '../../../src/ops/status/failing-since.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { MINUTE } from '../../support/durations.ts'
import { commandName } from '../../support/services/fast-client.ts'
import { openFanOut } from '../../support/setups/fan-out.ts'
import { openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const systemOf = (shop: WiredShop) => checkSystem('console', shop.system)
const healthOf = (shop: WiredShop) => readHealth(systemOf(shop), undefined)
const RETRIES = { maxAttempts: 4, backoff: { firstSeconds: 180, capSeconds: 180 } }
const PER_MINUTE = { runs: 1, perSeconds: 60 }

test.each([
  ['a plain handler', 0, {}],
  ['a fan-out handler, not its first page', 5, { rateLimit: PER_MINUTE }],
])("the console's start time for a problem is the first failure of %s", async (_, pages, options) => {
  const failedAt: number[] = []
  const job = on(
    'order.placed',
    'job',
    async (_event, ctx) => {
      const page: number = ctx.cursor?.page ?? 0
      if (page < pages) return void (await ctx.commit([], { next: { page: page + 1 } }))
      failedAt.push(shop.system.clock?.now() ?? 0)
      throw new Error('refused')
    },
    { ...RETRIES, ...options },
  )
  const shop: WiredShop = openWiredShop({ handlers: [job] })
  await shop.order(upTo(1))
  const seen = new Set<string>()
  for (const _minute of upTo(25)) {
    await shop.run(MINUTE)
    const line = (await healthOf(shop)).causes.find(({ failure }) => failure !== undefined)
    if (line === undefined) continue
    seen.add(line.text)
    expect(Math.abs((line.since ?? 0) - (failedAt[0] ?? 0))).toBeLessThan(1000)
  }
  expect([...seen]).toEqual(expect.arrayContaining(['c/job: 1 retrying', 'c/job: 1 dead']))
})

test('the console shows a fan-out handler that is between two pages as running, not retrying', async () => {
  const world = openFanOut()
  const id = await world.shop.write({ key: 'a' })
  const looks: unknown[] = []
  world.beforePage = async (page) => {
    if (page !== 2) return
    const { items } = await listRetries(world.shop.system)
    const details = await readEventDetails(systemOf(world.shop), { id, fold: 'yes' }, undefined)
    const [job] = details?.timeline[0]?.handlers ?? []
    looks.push(items.map(isPaging), retriesIn(await healthOf(world.shop)), job?.text, job?.steps)
  }
  await world.shop.relayPending()
  while (await world.shop.deliver());
  expect(looks).toEqual([
    [true],
    0,
    'running, 2 pages written',
    [{ at: expect.any(Number), stateName: 'running', text: 'running', hasPages: true }],
  ])
})

test('`listRetries` omits an event that gets handled during the call', async () => {
  const { shop, start } = openFanOut({ pages: 1, perPage: 3, send: { rateLimit: PER_MINUTE } })
  await start()
  await shop.run(1000)
  expect((await listRetries(shop.system)).items).toHaveLength(2)
  const { dynamo } = shop.system
  const send = async (command: never): Promise<unknown> => {
    if (commandName(command).startsWith('BatchGetItem')) await shop.run(5 * MINUTE)
    return dynamo.send(command)
  }
  const slow = Object.assign(Object.create(dynamo), { send })
  expect((await listRetries({ ...shop.system, dynamo: slow })).items).toEqual([])
})

test("the console's retry count excludes events that only wait for a rate limit", async () => {
  const shop = openWiredShop({ handler: { rateLimit: PER_MINUTE, maxAttempts: 10 } })
  await shop.order(upTo(30))
  await shop.run(2.5 * MINUTE)
  expect(retriesIn(await healthOf(shop))).toBe(3)
})

test("the console loads a fan-out's event counts in a separate request from the event's details", async () => {
  const world = openFanOut()
  const id = await world.start()
  const system = systemOf(world.shop)
  const details = await readEventDetails(system, { id, fold: 'yes' }, undefined)
  expect(details?.isFanOut).toBe(true)
  expect(details?.totals).toBeUndefined()
  expect(await readEventDetails(system, { source: 'mail', key: 'a/1', fold: 'yes' }, undefined)).toMatchObject({
    isFanOut: false,
  })
  expect((await readEffectTotals(system, id))?.totals).toMatchObject({ effects: 20, unfinished: 20 })
  await world.stop(id)
  expect((await readEffectTotals(system, id))?.totals).toMatchObject({
    unfinished: 0,
    handlers: { 'c/send': { discarded: 20 } },
  })
})

test('`isPaging` is true only if a handler has committed a page and not failed since', () => {
  const paging = { planned: true, pages: 2, attempts: 0 } as unknown as Retry
  const { pages: _, ...waiting } = paging
  expect([paging, waiting, { ...paging, attempts: 1 }].map(isPaging)).toEqual([true, false, false])
})

test('the console still lists retries when BatchGetItem on the ledger is denied', async () => {
  const fails = on('order.placed', 'job', () => Promise.reject(new Error('refused')), { rateLimit: PER_MINUTE })
  const shop = openWiredShop({ handlers: [fails] })
  await shop.order(upTo(3))
  await shop.run(1000)
  const { dynamo } = shop.system
  const send = async (command: never): Promise<unknown> => {
    if (!commandName(command).startsWith('BatchGetItem')) return dynamo.send(command)
    throw Object.assign(new Error('denied'), { name: 'AccessDeniedException' })
  }
  const system = { ...shop.system, dynamo: Object.assign(Object.create(dynamo), { send }) }
  expect((await listRetries(system)).items).toHaveLength(3)
  const { handlers } = await healthOf(shop)
  expect(handlers).toHaveLength(1)
  expect(await correctFailingSince(checkSystem('console', system), handlers)).toEqual(handlers)
})
