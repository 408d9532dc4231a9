import { describe, expect, it } from 'vitest'
import { expectOnlyLate, FEW_SEEDS, idOf, NAMES, placeInGroup, untilSent } from './harness/incidents.ts'
import { HOUR, MINUTE, openShop, type Shop } from './harness/shop.ts'

const PAGE = 'operate/lost-events.md'

/** Purges a consumer's queue while it has the order `lost`. The order `next` of the same group then runs. */
async function purge(shop: Shop, consumer: string): Promise<readonly string[]> {
  await shop.start()
  await shop.deploy({ consumers: { [consumer]: { isEnabled: false } } }, { orders: 2 })
  await placeInGroup(shop, 'lost')
  shop.queuesOf(consumer).queue.purge()
  const { never } = shop.record.compare()
  await shop.deploy({ consumers: { [consumer]: { isEnabled: true } } }, { orders: 2 })
  await placeInGroup(shop, 'next')
  return never
}

describe.each(FEW_SEEDS)('lost events (seed %i)', (seed) => {
  it('a repair after a purge runs each lost event once, after later ones of its group', async () => {
    const shop = openShop(seed)
    const lost = await purge(shop, 'shop')
    const page = await shop.read(`${PAGE}#after-a-queue-was-purged`)
    expect((await page.next('verify', 1)).words).toContain(idOf(shop, 'lost'))
    expect((await page.next('verify', 1)).words).toContain('--group own')
    await expectOnlyLate(shop, lost, 'charge lost')
    await page.next('verify')
  })

  it('the replay that a repair prints makes the newest event of the group run last', async () => {
    const shop = openShop(seed)
    await purge(shop, 'shipping')
    const page = await shop.read(PAGE)
    const { out } = await page.next('verify --after-seconds 0 --repair --yes', 1)
    await shop.pass(MINUTE)
    page.says('The `replay` command that the repair prints')
    await shop.type(`${/replay .*--group own.*/.exec(out.replaceAll('\\\n', ''))?.[0]} --yes`)
    expect(await shop.redriveAndFinish()).toEqual({
      late: expect.arrayContaining(['prepare-parcel lost']),
      twice: ['prepare-parcel lost', 'prepare-parcel next'],
    })
  })

  it.each(['--repair --yes', '--accept'])('the alarm Unverified is resolved with %s', async (flags) => {
    const shop = openShop(seed)
    await purge(shop, 'shipping')
    shop.app.failing.clear()
    await shop.pass(6 * HOUR + MINUTE, 2)
    const page = await shop.read('operate/runbook.md#unverified')
    const { never: outstanding } = shop.record.compare()
    const { unaccounted } = await shop.json('verify')
    await page.next(`verify ${flags}`, flags === '--accept' ? 0 : 1)
    if (flags !== '--accept') return expectOnlyLate(shop, outstanding, 'prepare-parcel lost')
    const audit = await shop.redriveAndFinish()
    expect(audit).toEqual({ never: expect.arrayContaining(['prepare-parcel lost']) })
    expect(audit.never).toHaveLength(unaccounted)
  })

  it('after a rollback, a repair and a replay give the handler each event once', async () => {
    const shop = openShop(seed)
    const { app } = shop
    const older = [app.charge(), app.remind(), app.checkStock()]
    await shop.start()
    await shop.deploy({ consumers: { shop: { handlers: older } } }, { orders: 4 })
    await placeInGroup(shop, 'skipped')
    await shop.pass(10 * MINUTE, 2)
    app.failing.clear()
    await shop.deploy({ consumers: { shop: { handlers: [...older, app.confirm()] } } }, { orders: 4 })
    await placeInGroup(shop, 'next')
    const missed = shop.record.compare().never.filter((text) => text.startsWith('confirm'))

    const page = await shop.read(PAGE, NAMES)
    const { words } = await page.next('verify --after-seconds 0 --repair --yes', 1)
    expect(words).toContain(idOf(shop, 'retrying'))
    expect(words).toContain('shop/confirm did not get')
    await page.next('replay --missing')
    await expectOnlyLate(shop, missed, 'confirm skipped')
  })

  it('after a rename, discarding the retry of the old name runs no event twice', async () => {
    const shop = openShop(seed)
    const { app } = shop
    await shop.start()
    app.refused.delete('confirm dead')
    await shop.type('redrive --handler shop/confirm --yes')
    await shop.pass(MINUTE)
    const handlers = [app.charge(), app.confirm('mail'), app.remind(), app.checkStock()]
    await shop.deploy({ consumers: { shop: { handlers } } }, { overlapMs: 5 * MINUTE })
    app.failing.clear()
    await shop.pass(10 * MINUTE)

    const page = await shop.read(`${PAGE}#after-a-rename`)
    const { words } = await shop.type('verify --after-seconds 0', 1)
    expect(words).toContain('shop/mail took some events in place of shop/confirm')
    page.says('`discard` it by its id, with `--handler` and `--retrying`')
    await page.type(`discard ${idOf(shop, 'retrying')} --handler shop/confirm --retrying --reason renamed --yes`)
    expect(await shop.redriveAndFinish()).toEqual({})
  })

  it('a replay repeats only the selected handler, writes no follow-up event, and ends with the newest event', async () => {
    const shop = openShop(seed)
    await shop.start()
    const page = await shop.read('operate/replay.md', { 'shipping/prepare-parcel': 'shop/charge' })
    expect((await page.peek('replay', 'any')).words).toContain('can succeed now, redrive them')
    shop.fix()
    await shop.type('redrive --handler shop/charge --yes')
    await shop.pass(6 * MINUTE)
    const charges = () => shop.record.effects.filter(({ effect }) => effect === 'charge')
    const before = charges().map(({ text }) => text)
    expect((await page.peek('replay', 'any')).words).toContain('may commit again')
    // A group whose newest event is still pending stays unfinished.
    let { words } = await page.next('replay', 'any')
    while (words.includes('Run the command again')) {
      await untilSent(shop)
      words = (await shop.type('replay --source shop --handler shop/charge --yes', 'any')).words
    }

    const { twice = [], ...rest } = await shop.redriveAndFinish()
    expect(rest).toEqual({})
    expect(twice).toEqual(expect.arrayContaining(before))
    expect(twice).toEqual([...new Set(twice)].filter((text) => text.startsWith('charge')))
    for (const [group, own] of Map.groupBy(charges(), (one) => one.group))
      if (group !== undefined) expect(own.at(-1)?.n).toBe(Math.max(...own.map(({ n }) => n)))
  })
})
