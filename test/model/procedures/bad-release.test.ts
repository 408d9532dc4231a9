import { describe, expect, it } from 'vitest'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { idOf, untilSent } from './harness/incidents.ts'
import { eventOf, MINUTE, openShop, SEEDS } from './harness/shop.ts'

/* The decisions of the page. Its shell blocks are pasted by test/e2e/drills/bad-release.drill.ts. */

const PAGE = 'operate/bad-release.md'
const [SEED = 1] = SEEDS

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
    if (isReplayed) await page.type(`replay ${idOf(shop, 'reserved')} --handler shop/reserve --with-events --yes`)
    expect(await shop.finish()).toEqual({})
    expect(stock.free).toBe(free)
  })
})

describe.each(['a-handler-did-nothing', 'a-handler-wrote-wrong-items'])('a paid invoice after %s', (section) => {
  it.each([
    ['stays paid if the replay names both handlers', { handlers: 'shop/create shop/settle', status: 'paid' }],
    ['control: is open again if it names only the faulty one', { handlers: 'shop/create', status: 'open' }],
  ])('%s', async (_, { handlers, status }) => {
    const invoice = {}
    let isBad = true
    const create = on('ordered', 'create', () => {
      if (isBad && section === 'a-handler-did-nothing') return
      Object.assign(invoice, { cents: isBad ? 1 : 100, status: 'open' })
    })
    const settle = on('paid', 'settle', () => void Object.assign(invoice, { status: 'paid' }))
    const { shop, publish } = openWith([create, settle])
    await publish('ordered', 'paid')
    isBad = false

    const page = await shop.read(`${PAGE}#${section}`)
    page.says('**every handler that writes these items.**')
    const replay = await shop.read('operate/replay.md#replay-a-source', { 'shipping/prepare-parcel': handlers })
    await replay.next('replay')
    expect(await shop.finish()).toEqual({})
    expect(invoice).toEqual({ cents: 100, status })
  })
})
