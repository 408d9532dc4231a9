import { describe, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { expectOnlyLate, FEW_SEEDS, idOf, NAMES, placeInGroup, untilSent } from './harness/incidents.ts'
import { openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

const PAGE = 'operate/lost-events.md'
const [SEED = 1] = SEEDS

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

const OUT_OF_ORDER = 'verify --after-seconds 0 --repair --out-of-order'

async function repairOutOfOrder(shop: Shop) {
  return (await shop.read(`${PAGE}#repair-events-out-of-order`)).confirm(OUT_OF_ORDER)
}

describe.each(FEW_SEEDS)('lost events (seed %i)', (seed) => {
  it('a repair after a purge keeps an overtaken event, and with --out-of-order runs each lost event once', async () => {
    const shop = openShop(seed)
    const lost = await purge(shop, 'shop')
    const page = await shop.read(`${PAGE}#after-a-queue-was-purged`)
    expect((await page.next('verify', 1)).words).toContain(idOf(shop, 'lost'))
    expect((await page.next('verify', 1)).words).toMatch(/add --out-of-order.*group own of shop/)
    await shop.pass(MINUTE)
    expect(shop.record.compare()).toMatchObject({ late: [], never: expect.arrayContaining(['charge lost']) })
    expect((await repairOutOfOrder(shop)).words).toContain('--group own')
    await expectOnlyLate(shop, lost, 'charge lost')
    await page.next('verify')
  })

  it('the replay that a repair prints makes the newest event of the group run last', async () => {
    const shop = openShop(seed)
    await purge(shop, 'shipping')
    const page = await shop.read(PAGE)
    const { out } = await repairOutOfOrder(shop)
    await shop.pass(MINUTE)
    page.says('The `replay` command that `verify` prints')
    await shop.type(`${/replay .*--group own.*/.exec(out.replaceAll('\\\n', ''))?.[0]} --force --yes`)
    expect(await shop.redriveAndFinish()).toEqual({
      late: expect.arrayContaining(['prepare-parcel lost']),
      twice: ['prepare-parcel lost', 'prepare-parcel next'],
    })
  })

  it.each([
    ['leaves the charges alone if it names only the other handler', 'shop/confirm', []],
    ['control: repeats the charges if it is pasted, and forced', undefined, ['charge lost', 'charge next']],
  ])('the replay that a repair prints %s', async (_, handler, charges) => {
    const shop = openShop(seed)
    shop.traffic.isOn = false
    await purge(shop, 'shop')
    const page = await shop.read(PAGE)
    const { out } = await repairOutOfOrder(shop)
    await shop.pass(MINUTE)
    page.says('name exactly the handlers that write the item')
    const [printed = ''] = /replay .*--group own.*/.exec(out.replaceAll('\\\n', '')) ?? []
    expect((await shop.type(`${printed} --yes`, 2)).words).toContain('not declared `replayable: true`')
    await shop.type(
      `${handler ? printed.replace(/--handler .*(?= --from)/, `--handler ${handler}`) : printed} --force --yes`,
    )
    const { twice = [] } = await shop.redriveAndFinish()
    expect(twice.toSorted()).toEqual([...charges, 'confirm lost', 'confirm next'])
  })

  it.each([OUT_OF_ORDER, 'replay --missing'])(
    'a lost event that is discarded for one handler runs only in the other after %s',
    async (command) => {
      const shop = openShop(seed)
      shop.traffic.isOn = false
      await purge(shop, 'shop')
      const order = await shop.read(`${PAGE}#repair-events-out-of-order`)
      await order.type(
        `discard ${idOf(shop, 'lost')} --handler shop/charge --unfinished --reason canceled --scan --yes`,
      )
      const names = { 'shop/send-confirmation': 'shop/confirm shop/charge', '2h': '2h --out-of-order' }
      await (await shop.read(PAGE, names)).confirm(command)
      expect(await shop.redriveAndFinish()).toEqual({
        late: ['confirm lost'],
        never: ['charge lost', 'prepare-parcel lost'],
      })
    },
  )

  it.each(['--repair --yes', '--accept'])('the alarm Unverified is resolved with %s', async (flags) => {
    const shop = openShop(seed)
    await purge(shop, 'shipping')
    shop.app.failing.clear()
    await shop.pass(6 * HOUR + MINUTE, 2)
    const page = await shop.read('operate/runbook.md#unverified')
    const { never: outstanding } = shop.record.compare()
    const { unaccounted } = await shop.json('verify')
    await page.next(`verify ${flags}`, flags === '--accept' ? 0 : 1)
    if (flags !== '--accept') {
      await repairOutOfOrder(shop)
      return expectOnlyLate(shop, outstanding, 'prepare-parcel lost')
    }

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

    const page = await shop.read(PAGE, { ...NAMES, '2h --scan': '2h --scan --out-of-order' })
    const { words } = await page.next('verify --after-seconds 0 --repair --from 2h --yes', 1)
    expect(words).toContain(idOf(shop, 'retrying'))
    expect(words).toContain('shop/confirm did not get')
    await page.next('replay --missing')
    await expectOnlyLate(shop, missed, 'confirm skipped')
  })

  it('after a rename, `verify` reports the retry of the old name until all steps are done', async () => {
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
    expect((await shop.type('verify --after-seconds 0', 1)).words).toContain(idOf(shop, 'retrying'))
    page.says('First finish the steps of [Rename a handler]')
    await page.type('redrive --handler shop/mail --out-of-order --yes')
    await shop.pass(10 * MINUTE)
    await page.next('discard --handler shop/confirm --retrying')

    // The handler lets its groups go on behind a dead letter.
    const { late = [], ...rest } = await shop.redriveAndFinish()
    expect({ ...rest, late: late.filter((one) => one !== 'confirm retrying') }).toEqual({ late: [] })
    await shop.type('verify --after-seconds 60')
  })

  it('a replay repeats only the selected handler, writes no follow-up event, and ends with the newest event', async () => {
    const shop = openShop(seed)
    await shop.start()
    const page = await shop.read('operate/replay.md', { 'shipping/prepare-parcel': 'shop/charge --force' })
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
      words = (await shop.type('replay --source shop --handler shop/charge --force --yes', 'any')).words
    }

    const { twice = [], ...rest } = await shop.redriveAndFinish()
    expect(rest).toEqual({})
    expect(twice).toEqual(expect.arrayContaining(before))
    expect(twice).toEqual([...new Set(twice)].filter((text) => text.startsWith('charge')))
    for (const [group, own] of Map.groupBy(charges(), (one) => one.group))
      if (group !== undefined) expect(own.at(-1)?.n).toBe(Math.max(...own.map(({ n }) => n)))
  })
})

/** With seed 141, the repair finds a follow-up event of a repaired handler on its way, and keeps it. */
it.each([...FEW_SEEDS, 141])(
  'with the producers stopped, a repair after a purge runs each lost event once, and in order (seed %i)',
  async (seed) => {
    const shop = openShop(seed)
    const page = await shop.read(`${PAGE}#after-a-queue-was-purged`)
    await shop.pass(MINUTE)
    await shop.deploy({ consumers: { shop: { isEnabled: false } } })
    await placeInGroup(shop, 'lost', 'lost-too')
    shop.queuesOf('shop').queue.purge()

    page.says('**stop the producers first,** if you can, and start them again once the events are sent')
    shop.traffic.isOn = false
    await shop.deploy({ consumers: { shop: { isEnabled: true } } })
    const planned = await page.next('verify', 1)
    expect(planned.words).toContain(idOf(shop, 'lost'))
    expect(planned.words).not.toMatch(/--out-of-order|shipping\//)
    const repaired = await page.next('verify', 'any')
    if (repaired.code !== 0) {
      expect(repaired.words).toContain('shipping/prepare-parcel')
      page.says('For one that the dry run did not list, do step 5 first')
    }

    shop.traffic.isOn = true
    await placeInGroup(shop, 'next')
    page.says('Wait four minutes')
    await shop.pass(4 * MINUTE)
    await page.next('verify')
    expect(await shop.finish()).toEqual({})
  },
)

describe('two days after a purge, an event whose handler had paid and then thrown', () => {
  async function openPaidAndPurged() {
    const shop = openShop(SEED, (app) => {
      const pay = on(
        'order.placed',
        'charge',
        ({ data }) => {
          shop.record.note('charge', data as Order)
          if (app.failing.has('after the call')) throw new Error('a bug')
        },
        { backoff: { firstSeconds: 300 } },
      )
      return { consumers: { shop: { handlers: [pay] }, shipping: undefined } }
    })
    shop.traffic.isOn = false
    shop.owes['order.placed'] = ['charge']
    shop.app.failing.add('after the call')
    await placeInGroup(shop, 'paid')
    shop.queuesOf('shop').queue.purge()
    await shop.pass(2 * DAY)
    shop.fix()
    const page = await shop.read(`${PAGE}#after-a-queue-was-purged`, { '2h': '3d', '1d': '4d' })
    page.says("Set `--from` to a time before the queue's oldest message was sent")
    expect((await page.next('verify', 1)).words).toContain(idOf(shop, 'paid'))
    return { shop, page }
  }

  it('is paid once if you check its earlier attempts', async () => {
    const { shop, page } = await openPaidAndPurged()
    const id = idOf(shop, 'paid')
    page.says('[Check what the earlier attempts did](runbook.md#a-call-may-have-succeeded)')
    expect((await page.type(`show ${id}`, 'any')).words).toContain('a bug')
    const call = await shop.read('operate/runbook.md#a-call-may-have-succeeded')
    call.says('`discard` them by id, with `--handler` and `--unfinished`')
    await call.type(`discard ${id} --handler shop/charge --unfinished --reason paid --yes`)
    await page.next('verify')
    expect(await shop.finish()).toEqual({})
  })

  it('control: is paid again by the repair alone', async () => {
    const { shop, page } = await openPaidAndPurged()
    await page.next('verify')
    expect(await shop.finish()).toEqual({ twice: ['charge paid'] })
  })
})

it.each([
  { keepRelayedDays: 21, unaccounted: 1 },
  { keepRelayedDays: 7, unaccounted: 0 },
])(
  'with a `keepRelayed` of $keepRelayedDays days, `verify` finds $unaccounted of one message that has expired in SQS',
  async ({ keepRelayedDays, unaccounted }) => {
    const shop = openShop(SEED, () => ({ keepRelayedDays, consumers: { shipping: undefined } }))
    shop.traffic.isOn = false
    await shop.deploy({ consumers: { shop: { isEnabled: false } } })
    await placeInGroup(shop, 'expired')
    await shop.pass(14 * DAY + HOUR)
    shop.expire()
    expect(shop.messagesIn(shop.queuesOf('shop').queue.name)).toBe(0)
    expect(await shop.json('verify')).toMatchObject({ unaccounted })
  },
)
