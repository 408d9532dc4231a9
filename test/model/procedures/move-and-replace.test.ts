import { describe, expect, it } from 'vitest'
import type { Handler, HandlerOptions } from '../../../src/consumer/index.ts'
import { kindsOf, waitForStatus } from './harness/check.ts'
import { MINUTE, openShop, REMINDER_MS, SEEDS, type Shop } from './harness/shop.ts'

const NAME = 'send-confirmation'
const BRIEFLY = { orders: 4 }

/** The handler that moves. It holds its groups, writes follow-up events, and receives timers. */
const moving = (app: Shop['app'], options: HandlerOptions = {}): Handler[] => [
  app.charge(NAME, options),
  app.remind(NAME, { onDeadLetter: 'hold', ...options }),
]
const staying = (app: Shop['app']): Handler[] => [app.confirm(), app.checkStock()]

async function startMove(seed: number): Promise<Shop> {
  const shop = openShop(seed, (app) => ({ consumers: { shop: { handlers: [...moving(app), ...staying(app)] } } }))
  await shop.start()
  return shop
}

describe.each(SEEDS)('seed %i', (seed) => {
  it('a handler moves to another consumer', async () => {
    const shop = await startMove(seed)
    const { app } = shop
    const page = await shop.read('guides/changes.md#move-a-handler-to-another-consumer')
    const T = shop.now() + 5 * MINUTE
    page.says('the old one `when: ({ time }) => Date.parse(time) < T`')
    page.says('the new one `when: ({ time }) => Date.parse(time) >= T`')
    const before = moving(app, { when: ({ time }) => Date.parse(time) < T })
    const after = moving(app, { when: ({ time }) => Date.parse(time) >= T })
    await shop.deploy(
      { consumers: { shop: { handlers: [...before, ...staying(app)] }, mail: { handlers: after } } },
      BRIEFLY,
    )
    await page.next('pause')
    await shop.pass(5 * MINUTE)
    await shop.place('held')
    shop.fix()
    await page.next('redrive')
    await waitForStatus(shop, ({ name, retrying }) => name === `shop/${NAME}` || retrying > 0)
    await page.next('resume')
    page.says('wait until it has handled all that were set before `T`')
    await shop.pass(REMINDER_MS, 2)
    await shop.deploy({ consumers: { shop: { handlers: staying(app), ignore: ['order.reminder'] } } }, BRIEFLY)
    await (await shop.read('guides/changes.md#remove-a-handler', { confirm: NAME })).next('discard')
    // The queue has no event from before T any more, so the test skips the 14 days.
    await shop.deploy({ consumers: { mail: { handlers: moving(app) } } }, BRIEFLY)
    expect(await shop.redriveAndFinish(['dead'])).toEqual({})
  })

  it('a consumer is replaced, and its successor takes over what fails in the meantime', async () => {
    const shop = openShop(seed)
    const page = await shop.read('reference/deployment.md#replace-a-consumer-or-its-queue')
    await shop.start()
    const old = shop.stack().consumers['shop']
    page.says('the same prop `consumer`, and the old `ledgerTable`, imported by name. Disable its event source mapping')
    page.says("set `type` to its handlers' types")
    const route = { type: old?.handlers.flatMap(({ types }) => types) ?? [] }
    const successor = { ...old, ledgerTable: 'shop-ledger', isEnabled: false }
    await shop.deploy({
      consumers: { shop: { isDeclared: false, consumerName: 'old', emitsEvents: true, route }, successor },
    })
    await shop.pass(3 * MINUTE, 2)
    shop.fix()
    await shop.type('redrive --handler shop --yes')
    await waitForStatus(shop, () => true)
    await page.next('status')
    shop.app.refused.add('charge last-held')
    shop.app.failing.add('confirm last-retry')
    await shop.place('a', 'last-held')
    await shop.place('a')
    await shop.place('b', 'last-retry')
    page.says('Enable the new mapping, remove the old consumer, and deploy')
    await shop.deploy({ consumers: { shop: undefined, successor: { isEnabled: true } } })
    await shop.pass(MINUTE, 1)
    for (const queue of Object.values(shop.queuesOf('shop'))) queue.purge()
    shop.fix()
    await shop.type('redrive --handler shop --yes')
    expect(await shop.finish()).toEqual({})
  })
})

it.each([
  ['repeats effects if it loses `when` at once', false],
  ['repeats none if it keeps `when`', true],
])('a moved handler %s', async (_, keeps) => {
  const shop = await startMove(1)
  const { app } = shop
  const page = await shop.read('guides/changes.md#move-a-handler-to-another-consumer')
  const T = shop.now() + 5 * MINUTE
  const before = app.charge(NAME, { when: ({ time }) => Date.parse(time) < T })
  const after = app.charge(NAME, { when: ({ time }) => Date.parse(time) >= T })
  const others = [app.remind(NAME, { onDeadLetter: 'hold' }), ...staying(app)]
  await shop.deploy({ consumers: { shop: { handlers: [before, ...others] }, mail: { handlers: [after] } } }, BRIEFLY)
  await page.next('pause')
  await shop.pass(5 * MINUTE)
  shop.fix()
  await page.next('redrive')
  await waitForStatus(shop, ({ name, retrying }) => name === `shop/${NAME}` || retrying > 0)
  await page.next('resume')
  page.says('Keep `when` in the new handler')
  const handlers = [keeps ? after : app.charge(NAME)]
  await shop.deploy({ consumers: { shop: { handlers: others }, mail: { handlers } } }, BRIEFLY)
  const found = await shop.redriveAndFinish(['dead'])
  if (keeps) expect(found).toEqual({})
  else expect(kindsOf(found.twice)).toContain('charge')
})

it('a handler that moves in one deployment loses events, and `redrive --as` says why it cannot help', async () => {
  const shop = await startMove(1)
  await shop.place('slow', 'queued')
  await shop.pass(MINUTE, 1)
  await shop.deploy({ consumers: { shop: { handlers: staying(shop.app) }, mail: { handlers: moving(shop.app) } } })
  const { words } = await shop.type(`redrive --handler shop/${NAME} --as mail/${NAME} --yes`, 2)
  expect(words).toContain('A redrive cannot move events to another consumer')
  for (const flags of [`--all --as shop/${NAME}`, '--handler shop --as shop/new', '--handler shop/old --as new'])
    expect((await shop.type(`redrive ${flags}`, 2)).words).toContain('--as needs both names in full')
  expect((await shop.finish()).never).toContain('charge queued')
})

it('a second consumer with its own ledger repeats effects, and without `type` the old one never drains', async () => {
  const shop = openShop(1)
  await shop.start()
  await shop.deploy({
    consumers: {
      shop: { isDeclared: false, consumerName: 'old', emitsEvents: true },
      successor: { ...shop.stack().consumers['shop'] },
    },
  })
  const { twice, status } = await shop.finish()
  expect(kindsOf(twice)).toEqual(expect.arrayContaining(['charge', 'confirm', 'prepare-parcel']))
  expect(status).toContain('shop/- has unfinished events')
})
