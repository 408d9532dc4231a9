import { expect, it } from 'vitest'
import { systemClock } from '../../../src/base/clock.ts'
import { on } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { readPages } from '../../support/project/pages.ts'
import { openDrill } from './drill.ts'
import { openPrinted, PRINTED } from './printed.ts'

/* The output that the manual shows is that of the command. Each page has a scene in one small shop. */

/** The event id that appears in the documentation's sample output. */
const ID = '3fa9c1d2-5b0e-4c47-9a53-0d1f6c2e8b74'

const REFUSAL = 'The mail service answered 503'
/** A fixed stack trace with the file path of a deployed Lambda function. */
const STACK = `Error: ${REFUSAL}\n    at sendConfirmation (/var/task/index.js:18:11)`

async function openShop() {
  const mail = { refused: new Set<string | undefined>() }
  const runs: string[] = []
  const sendConfirmation = ({ key }: { readonly key?: string }) => {
    if (mail.refused.has(key)) throw Object.assign(new Error(REFUSAL), { stack: STACK })
    runs.push(`mail ${key}`)
  }
  const reserveStock = on('order.placed', 'reserve-stock', ({ key }, ctx) =>
    ctx.commit([], { events: [{ source: 'stock', type: 'stock.reserved', key, data: {} }] }),
  )
  const drill = await openDrill({
    shop: { handlers: [reserveStock, on('order.placed', 'send-confirmation', sendConfirmation, { maxAttempts: 2 })] },
    shipping: {
      handlers: [on(['stock.reserved', 'order.paid'], 'prepare-parcel', ({ key }) => void runs.push(`parcel ${key}`))],
    },
  })
  drill.env['DYNAMODB_OUTBOX_BY'] = 'on-call'
  const order = async (n: number, group = 'customer-9') => {
    if (n === 17) Object.assign(drill.clock, { id: () => ID })
    await drill.write({ key: `order/${n}`, group })
    Object.assign(drill.clock, { id: systemClock.id })
  }
  const pay = (n: number) => drill.write({ type: 'order.paid', key: `paid/${n}`, group: 'customer-9' })
  return { ...drill, ...mail, runs, order, pay }
}

type Scene = (
  shop: Awaited<ReturnType<typeof openShop>>,
  next: Awaited<ReturnType<typeof openPrinted>>['next'],
) => Promise<void>

const SCENES: Record<string, Scene> = {
  'docs/operate/status.md': async (shop, next) => {
    shop.refused.add('order/17')
    await shop.order(16)
    await shop.pay(16)
    await shop.order(17)
    await shop.run(5 * MINUTE)
    await next('status', 1)
    await next('show shop order/17')
    await shop.storeRoutes()
    await next('map')
  },
  'docs/operate/dead-letters.md': async (shop, next) => {
    for (const n of [17, 18, 19]) {
      shop.refused.add(`order/${n}`)
      await shop.order(n, `customer-${n}`)
      await shop.run(MINUTE)
    }
    await next('dead-letters', 1)
    shop.refused.delete('order/18')
    shop.refused.delete('order/19')
    await shop.type('redrive --handler shop/send-confirmation --yes')
    await shop.run(MINUTE)
    await shop.type(`discard ${ID} --reason test --yes`)
    await shop.type('dead-letters')
  },
  'docs/operate/lost-events.md': async (shop, next) => {
    await shop.order(16)
    await shop.run(MINUTE)
    await shop.order(17)
    await shop.relayPending()
    shop.queue.purge()
    await shop.run(MINUTE)
    await next('verify .* --repair', 1)
    await shop.type('verify --after-seconds 0 --repair --from 2h --yes')
    await shop.run(4 * MINUTE)
    await shop.type('verify --after-seconds 60 --from 1d')
    expect(shop.runs).toEqual(['mail order/16', 'parcel order/16', 'mail order/17', 'parcel order/17'])
  },
  'docs/operate/replay.md': async (shop, next) => {
    for (const n of [16, 17, 18]) await shop.pay(n)
    await shop.run(MINUTE)
    await next('replay .* --scan')
    await shop.type('replay --source shop --handler shipping/prepare-parcel --force --yes')
    await shop.run(MINUTE)
    expect(shop.runs).toHaveLength(6)
  },
}

const PAGES = [...(await readPages())].filter(([, text]) => text.search(PRINTED) >= 0).map(([page]) => page)

it.each([...new Set([...PAGES, ...Object.keys(SCENES)])])(
  'the sample output in %s matches what the CLI prints',
  async (page) => {
    const shop = await openShop()
    const { next, left } = await openPrinted(page, shop.type)
    await SCENES[page]?.(shop, next)
    expect(left()).toEqual([])
  },
)
