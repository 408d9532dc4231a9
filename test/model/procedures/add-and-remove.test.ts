import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { defineEvent } from '../../../src/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { kindsOf } from './harness/check.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Change, Order } from './harness/stack.ts'

const PAGE = 'guides/changes.md'

const adding = (shop: Shop, ...more: ReturnType<Shop['app']['handler']>[]): Change => ({
  consumers: { shop: { handlers: [...(shop.stack().consumers['shop']?.handlers ?? []), ...more] } },
})

/** Removes the handler for `order.reminder`, while another with its name retries an `order.placed`. */
async function removeNamesake(seed: number) {
  const shop = openShop(seed, (app) => ({
    consumers: { shop: { handlers: [app.charge(), app.confirm(), app.remind('confirm'), app.checkStock()] } },
  }))
  const { app } = shop
  shop.owes['order.reminder'] = []
  await shop.start()
  app.refused.add('remind r1')
  app.failing.add('remind r2')
  await shop.perform(() => shop.publish(...[1, 2].map((n) => eventOf('order.reminder', { name: `r${n}`, n }))))
  await shop.pass(MINUTE, 1)
  const handlers = [app.charge(), app.confirm(), app.checkStock()]
  await shop.deploy({ consumers: { shop: { handlers, ignore: ['order.reminder'] } } })
  return shop
}

/** Deploys a handler for orders and timers and one for a new type, rolls that back for an hour, and recovers. */
async function rollBack(seed: number, from: 'deployedAt' | 'rolledBackAt') {
  const shop = openShop(seed)
  await shop.start()
  const older = adding(shop)
  const effects = { 'order.placed': 'survey', 'order.reminder': 'nudge' }
  const added = Object.entries(effects).map(([type, effect]) => shop.app.handler(type, 'send-confirmation', { effect }))
  const newer = adding(shop, ...added, shop.app.handler('parcel.lost', 'track'))
  const oldTimers = shop.written.filter(({ type }) => type === 'order.reminder').length
  const deployedAt = shop.now()
  for (const [type, effect] of Object.entries(effects)) shop.owes[type] = [...(shop.owes[type] ?? []), effect]
  shop.owes['parcel.lost'] = ['track']
  shop.fix()
  await shop.deploy(newer, { orders: 4 })
  await shop.pass(5 * MINUTE)
  const lost = eventOf('parcel.lost', { name: 'lost', n: 1 }, { key: 'lost', deliverAt: shop.now() + 3 * MINUTE })
  await shop.perform(() => shop.publish(lost))
  const rolledBackAt = shop.now()
  await shop.deploy(older, { orders: 4 })
  await shop.pass(HOUR + 15 * MINUTE)
  await shop.deploy(newer, { orders: 4 })
  const page = await shop.read(`${PAGE}#roll-back`, {
    'redrive --handler': 'redrive --out-of-order --handler',
    '--missing': '--missing --out-of-order',
    '2h': new Date({ deployedAt, rolledBackAt }[from]).toISOString(),
  })
  expect((await page.confirm('redrive --handler shop/send-confirmation --handler')).words).toContain('relay redriven')
  page.says('Wait three minutes')
  await shop.pass(3 * MINUTE, 1)
  await page.next('replay')
  return { shop, page, oldTimers }
}

describe.each(SEEDS)('seed %i', (seed) => {
  it('a new type needs one deployment, or two if another route matches it', async () => {
    const shop = openShop(seed, () => ({ routes: () => [{ type: 'order.rated', to: [] }] }))
    const page = await shop.read(`${PAGE}#add-a-type`)
    const alsoPublishing = (type: string) => async (order: Order) => {
      shop.owes[type] = [type]
      await shop.publish(eventOf(type, order), eventOf('order.placed', order))
    }
    const handlerOf = (type: string) => shop.app.handler(type, type.replace('.', '-'), { effect: type })
    await shop.start()
    page.says('If no other route matches the type, one deployment is enough')
    await shop.deploy({ ...adding(shop, handlerOf('order.seen')), produce: alsoPublishing('order.seen') })
    page.says('deploy the handler first, and the producer three minutes later')
    await shop.deploy(adding(shop, handlerOf('order.rated')), { orders: 2 })
    await shop.pass(3 * MINUTE, 1)
    await shop.deploy({ produce: alsoPublishing('order.rated') }, { orders: 4 })
    expect(await shop.redriveAndFinish()).toEqual({})
    const check = await shop.read(`${PAGE}#check-the-result`)
    await check.next('status')
    await check.next('verify')
  })

  it('a backfill ends with the latest state of each group, and with --missing it runs each event once', async () => {
    const shop = openShop(seed)
    shop.owes['order.placed'] = ['charge', 'confirm', 'prepare-parcel', 'index', 'count']
    await shop.start()
    await shop.deploy(
      adding(
        shop,
        ...['index', 'count'].map((name) => shop.app.handler('order.placed', name, { replayable: name === 'index' })),
      ),
    )
    shop.fix()
    await shop.type('redrive --all --yes')
    await shop.pass(6 * MINUTE)
    for (const flags of ['shop/index', 'shop/count --missing --out-of-order']) {
      const page = await shop.read(`${PAGE}#add-a-handler`, { 'shipping/prepare-parcel': `${flags} --yes` })
      page.says('If it leaves out pending events, run it again')
      for (let tries = 0; tries < 5 && /\d pending/.test((await page.peek('replay', 'any')).words); tries++)
        await shop.pass(3 * MINUTE, 1)
    }
    const { twice, late, ...rest } = await shop.redriveAndFinish()
    expect(kindsOf(twice)).toEqual(['index'])
    expect(kindsOf(late)).toEqual(['count', 'index'])
    expect(rest).toEqual({})
    const indexed = shop.record.effects.filter(({ effect, group }) => effect === 'index' && group !== undefined)
    for (const effects of Map.groupBy(indexed, ({ group }) => group).values())
      expect(effects.at(-1)?.n).toBe(Math.max(...effects.map(({ n }) => n)))
  })

  it('a removed handler leaves nothing behind, and its namesake keeps its events', async () => {
    const shop = await removeNamesake(seed)
    const page = await shop.read(`${PAGE}#remove-a-handler`, { discard: 'discard --type order.reminder' })
    page.says('add `--type` with the removed type')
    expect((await page.peek('discard', 'any')).words).toContain('Types: 2 order.reminder.')
    expect((await page.next('discard')).words).toContain('1 dead letter and 1 retrying event discarded')
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('a schema gets a field, and then a new version whose old handler is removed', async () => {
    const shop = openShop(seed)
    const { app } = shop
    const page = await shop.read(`${PAGE}#schema-evolution-and-event-versioning`)
    const { handlers = [] } = shop.stack().consumers['shop'] ?? {}
    const v1 = (currency: z.ZodType) =>
      app.handler(defineEvent({ type: 'mail', schema: z.looseObject({ currency }) }), 'send-confirmation', {
        effect: 'mail',
      })
    const v2 = app.handler('mail.v2', 'send-mail', { effect: 'mail' })
    const release = (more: typeof handlers, change: Change = {}, ignore: string[] = []) =>
      shop.deploy({ consumers: { shop: { handlers: [...handlers, ...more], ignore } }, ...change }, { orders: 4 })
    const publishing = (type: string, more = {}): Change => ({
      produce: (order) => shop.publish(eventOf(type, { ...order, ...more })),
    })
    Object.assign(shop.owes, { mail: ['mail'], 'mail.v2': ['mail'] })
    await shop.start()
    await release([v1(z.string())])
    await shop.perform(() => shop.publish(eventOf('mail', { name: 'rejected', n: 0 })))
    await shop.pass(MINUTE, 1)
    const lenient = v1(z.string().default('EUR'))
    await release([lenient])
    expect((await page.confirm('redrive')).words).toContain('1 dead letter redriven')
    await release([lenient], publishing('mail', { currency: 'USD' }))
    page.says('Handle both types until no old event is left')
    await release([lenient, v2], publishing('mail.v2'))
    shop.fix()
    await shop.type('redrive --all --yes')
    await shop.pass(10 * MINUTE)
    await release([v2], {}, ['mail'])
    await (await shop.read(`${PAGE}#remove-a-handler`, { confirm: 'send-confirmation' })).next('discard', 'any')
    await release([v2])
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('after a rollback, a handler gets all that was written since its first deployment', async () => {
    const { shop, page, oldTimers } = await rollBack(seed, 'deployedAt')
    page.says("Set `--from` to the handler's first deployment")
    const { late, ...rest } = await shop.redriveAndFinish()
    expect(rest).toEqual({ verify: [`shop/send-confirmation skipped ${oldTimers}`] })
    expect(late?.filter((text) => !text.startsWith('survey ')) ?? []).toEqual([])
  })
})

it("without ids, `discard` also drops the events of a removed handler's namesake", async () => {
  const shop = await removeNamesake(1)
  await (await shop.read(`${PAGE}#remove-a-handler`)).next('discard', 'any')
  expect(await shop.redriveAndFinish()).toEqual({ never: ['confirm retrying', 'confirm dead'] })
})

it('a replay from the time of the rollback misses timers that were set before it', async () => {
  const { shop } = await rollBack(1, 'rolledBackAt')
  expect(kindsOf((await shop.redriveAndFinish()).never)).toContain('nudge')
})
