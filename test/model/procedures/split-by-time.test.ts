import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { kindsOf, waitForStatus } from './harness/check.ts'
import { FEW_SEEDS } from './harness/incidents.ts'
import { openShop, REMINDER_MS, type Shop } from './harness/shop.ts'
import { BRIEFLY, moving, NAME, staying } from './moving.ts'

const SECTION = 'reference/deployment.md#split-a-handlers-events-by-time'

async function startMove(seed: number): Promise<Shop> {
  const shop = openShop(seed, (app) => ({ consumers: { shop: { handlers: [...moving(app), ...staying(app)] } } }))
  await shop.start()
  return shop
}

describe.each(FEW_SEEDS)('seed %i', (seed) => {
  it('a handler moves to a consumer with another name', async () => {
    const shop = await startMove(seed)
    const { app } = shop
    const page = await shop.read(SECTION)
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
    await page.confirm('redrive')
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
})

it.each([
  ['repeats effects if it loses `when` at once', false],
  ['repeats none if it keeps `when`', true],
])('a moved handler %s', async (_, keeps) => {
  const shop = await startMove(1)
  const { app } = shop
  const page = await shop.read(SECTION)
  const T = shop.now() + 5 * MINUTE
  const before = app.charge(NAME, { when: ({ time }) => Date.parse(time) < T })
  const after = app.charge(NAME, { when: ({ time }) => Date.parse(time) >= T })
  const others = [app.remind(NAME, { onDeadLetter: 'hold' }), ...staying(app)]
  await shop.deploy({ consumers: { shop: { handlers: [before, ...others] }, mail: { handlers: [after] } } }, BRIEFLY)
  await page.next('pause')
  await shop.pass(5 * MINUTE)
  shop.fix()
  await page.confirm('redrive')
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

it.each([
  ['loses the events from before `T` that are still pending', false],
  ['loses none if it waits for the relay', true],
])('a split by time %s', async (_, waits) => {
  const shop = openShop(1)
  const { app } = shop
  const page = await shop.read(SECTION, { 'send-confirmation': 'confirm' })
  const T = shop.now() + 8 * MINUTE
  const others = [app.charge(), app.remind(), app.checkStock()]
  const before = app.confirm('confirm', { when: ({ time }) => Date.parse(time) < T })
  const after = app.confirm('confirm', { when: ({ time }) => Date.parse(time) >= T })
  await shop.deploy({ consumers: { shop: { handlers: [before, ...others] }, mail: { handlers: [after] } } }, BRIEFLY)
  await page.next('pause')
  await shop.deploy({ hasRelay: false, hasSweeper: false }, BRIEFLY)
  await shop.place('a', 'lagging')
  await shop.pass(8 * MINUTE)
  const catchUp = (): Promise<void> => shop.deploy({ hasRelay: true, hasSweeper: true }, BRIEFLY)
  page.says('no pending event from before `T`')
  const { pending, at, handlers } = await shop.json('status')
  expect(at - pending.oldestMs < T).toEqual(true)
  expect(handlers).toEqual([])
  if (waits) await catchUp().then(() => shop.pass(3 * MINUTE))
  await page.next('resume')
  await shop.deploy({ consumers: { shop: { handlers: others } } }, BRIEFLY)
  if (!waits) await catchUp()
  const found = await shop.finish()
  if (waits) expect(found).toEqual({})
  else expect(found.never).toContain('confirm lagging')
})
