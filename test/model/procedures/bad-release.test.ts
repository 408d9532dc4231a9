import { describe, expect, it } from 'vitest'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { quotedIn, readSection } from '../../support/project/pages.ts'
import { idOf, untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS } from './harness/shop.ts'

/* The decisions of the page and of its repairs. The drills of the same names in test/e2e/drills paste their shell blocks. */

const PAGE = 'operate/bad-release.md'
const [SEED = 1] = SEEDS

const quoted = async (section: string, start: string) => quotedIn(await readSection(`docs/${section}`), start)

function openWith(handlers: readonly Handler[]) {
  const shop = openShop(SEED, () => ({ consumers: { shop: { handlers }, shipping: undefined } }))
  shop.traffic.isOn = false
  /** Publishes one event of each type in one group. Each is named after its type. */
  const publish = async (...types: readonly string[]): Promise<void> => {
    await shop.perform(() => shop.publish(...types.map((name, n) => eventOf(name, { name, n, group: 'own' }))))
    await untilSent(shop)
    await shop.pass(MINUTE)
  }
  return { shop, publish }
}

describe('on a large table, an event that no handler has started', () => {
  async function openQueued() {
    const { shop } = openWith([on('paid', 'send-invoice', () => {})])
    shop.enlargeTables()
    await shop.type('pause shop/send-invoice --reason "bad release" --yes')
    await shop.perform(() => shop.publish(eventOf('paid', { name: 'queued', n: 0 }, { key: 'paid/17' })))
    await untilSent(shop)
    return { shop, id: idOf(shop, 'queued') }
  }

  it('is shown with its data by the command that checks ids.txt', async () => {
    const { shop, id } = await openQueued()
    const printed = await quoted(`${PAGE}#find-the-events`, 'show <id> ')
    expect((await shop.type(printed.replace('<id>', id))).words).toContain('"name":"queued"')
  })

  it('is shown as relayed by the command that waits for a new event', async () => {
    const { shop } = await openQueued()
    const printed = await quoted(`${PAGE}#if-waiting-events-need-it-first`, 'show')
    expect((await shop.type(printed.replace('<key>', 'paid/17'))).words).toContain('state relayed')
  })

  it('control: is not found by its id without `--scan`', async () => {
    const { shop, id } = await openQueued()
    expect((await shop.type(`show ${id} --data`, 2)).words).toContain('Event not found')
  })
})

describe('a reservation that has been canceled since', () => {
  function openStock() {
    const stock = { free: 10, isSwallowed: false }
    const reserve = on('reserved', 'reserve', () => {
      if (!stock.isSwallowed) stock.free -= 1
    })
    const release = on('canceled', 'release', () => {
      stock.free += 1
    })
    return { stock, ...openWith([reserve, release]) }
  }

  it.each([
    ['runs although it should not exist, because its cancellation runs', { isDiscarded: false, free: 10 }],
    ['control: leaves too much stock if it is discarded', { isDiscarded: true, free: 11 }],
  ])('%s', async (_, { isDiscarded, free }) => {
    const { shop, publish, stock } = openStock()
    await shop.type('pause shop --reason "bad release" --yes')
    await publish('reserved', 'canceled')
    const page = await shop.read(`${PAGE}#events-should-not-exist`)
    page.says('remove from the file each event that is needed for the right result')
    page.says('count what their queued events will do')
    expect((await page.type('show shop --group own', 'any')).words).toMatch(/canceled.* shop\/release not started/)
    if (isDiscarded) await page.type(`discard ${idOf(shop, 'reserved')} --related --reason bad --scan --yes`)
    await shop.type('resume shop --yes')
    expect(await shop.finish()).toEqual({})
    expect(stock.free).toBe(free)
  })

  it.each([
    ['is replayed if its handler did nothing, and its cancellation has run', { isReplayed: true, free: 10 }],
    ['control: leaves too much stock if it is left out of that replay', { isReplayed: false, free: 11 }],
  ])('%s', async (_, { isReplayed, free }) => {
    const { shop, publish, stock } = openStock()
    stock.isSwallowed = true
    await publish('reserved', 'canceled')
    stock.isSwallowed = false
    const page = await shop.read(`${PAGE}#a-handler-did-nothing`)
    page.says('keep only the ids that make its result right')
    expect((await page.type('show shop --group own')).words).toContain('shop/release handled')
    if (isReplayed)
      await page.type(`replay ${idOf(shop, 'reserved')} --handler shop/reserve --with-events --force --yes`)
    expect(await shop.finish()).toEqual({})
    expect(stock.free).toBe(free)
  })
})

describe.each(['a-handler-did-nothing', 'a-handler-wrote-wrong-items'])('a paid invoice after %s', (section) => {
  it.each([
    ['stays paid if the replay names both handlers', { others: ' shop/settle-invoice', status: 'paid' }],
    ['control: is open again if it names only the faulty one', { others: '', status: 'open' }],
  ])('%s', async (_, { others, status }) => {
    const invoice = {}
    let isBad = true
    const create = on('ordered', 'create-invoice', () => {
      if (isBad && section === 'a-handler-did-nothing') return
      Object.assign(invoice, { cents: isBad ? 1 : 100, status: 'open' })
    })
    const settle = on('paid', 'settle-invoice', () => void Object.assign(invoice, { status: 'paid' }))
    const { shop, publish } = openWith([create, settle])
    await publish('ordered', 'paid')
    isBad = false

    const page = await shop.read(`${PAGE}#${section}`)
    page.says('Find every handler that writes these items.')
    const printed = await quoted(`${PAGE}#a-handler-wrote-wrong-items`, 'replay --source ')
    const replay = printed.replace(' shop/settle-invoice', others)
    expect((await shop.type(replay)).words).toContain('Add --yes')
    await shop.type(`${replay} --yes`)
    expect(await shop.finish()).toEqual({})
    expect(invoice).toEqual({ cents: 100, status })
  })
})

describe('the discarded mail of a timer that fired too early, which has a key and a group,', () => {
  const SECTION = 'operate/repair-timers.md#check-the-follow-up-events'

  /** Repairs the timer, and waits until the new one has fired. It is due `days` after the old one was set. */
  async function repairTimer(days: number, newKey: string) {
    const mails = { key: 'canceled/1', sent: 0 }
    const newMail = () => eventOf('mail.requested', { name: 'mail', n: 0, group: 'own' }, { key: mails.key })
    const cancel = on('unpaid', 'cancel', (_, ctx) => ctx.commit([], { events: [newMail()] }), {
      emits: ['mail.requested'],
    })
    const send = on('mail.requested', 'send', () => {
      mails.sent += 1
    })
    const { shop } = openWith([cancel, on('unpaid', 'remind', () => {}), send])
    const setTimer = (deliverAt: number) =>
      shop.perform(() => shop.publish(eventOf('unpaid', { name: 'timer', n: 0 }, { timer: 'unpaid/1', deliverAt })))
    for (const name of ['remind', 'send']) await shop.type(`pause shop/${name} --reason "bad release" --yes`)
    const orderedAt = shop.now()
    await setTimer(orderedAt + 30 * MINUTE)
    await shop.pass(40 * MINUTE, 0)

    const discarded = await shop.type(`discard ${idOf(shop, 'timer')} --related --reason "wrong time" --scan --yes`)
    expect(discarded.words).toContain('1 mail.requested')
    const [mail] = (await shop.json('search --source shop --type mail.requested --scan')).events
    const due = orderedAt + days * DAY
    await setTimer(due)
    mails.key = newKey
    for (const name of ['remind', 'send']) await shop.type(`resume shop/${name} --yes`)
    await shop.pass(due - shop.now() - MINUTE, 0)
    shop.expire()
    expect(mails.sent).toBe(0)
    await shop.pass(10 * MINUTE, 0)

    const replay = async () => {
      const printed = await quoted('operate/repair-timers.md#replay-the-follow-up-events', 'replay <id> ')
      const typed = await shop.type(`${printed.replace('<id>', mail.id).replace('mail/', 'shop/')} --yes`, 'any')
      await shop.pass(10 * MINUTE, 0)
      return typed
    }
    return { mails, replay, page: await shop.read(SECTION) }
  }

  it('is sent under another key if the new timer fires after `keepRelayed`', async () => {
    const { mails, page } = await repairTimer(30, 'canceled-again/1')
    page.says('the old one can no longer be replayed | Use another key')
    expect(mails.sent).toBe(1)
  })

  it('control: is lost under its old key, because the new one is skipped and the old one has expired', async () => {
    const { mails, replay } = await repairTimer(30, 'canceled/1')
    expect((await replay()).words).toContain('0 events replayed; 1 left out: 1 expired')
    expect(mails.sent).toBe(0)
  })

  it('is replayed if the new timer fires within `keepRelayed`', async () => {
    const { mails, replay, page } = await repairTimer(6, 'canceled/1')
    page.says('If the event is still wanted then, replay it')
    expect(mails.sent).toBe(0)
    await replay()
    expect(mails.sent).toBe(1)
  })

  it('needs no replay if the handler now uses another key, and is sent twice after one', async () => {
    const { mails, replay, page } = await repairTimer(6, 'canceled-again/1')
    page.says('the handler now uses another key | The new timer publishes another event | Nothing.')
    expect(mails.sent).toBe(1)
    await replay()
    expect(mails.sent).toBe(2)
  })
})
