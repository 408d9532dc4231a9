import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { type Handler, on } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { idOf, untilSent } from './harness/incidents.ts'
import { eventOf, openShop, SEEDS, type Shop } from './harness/shop.ts'
import type { Order } from './harness/stack.ts'

/* A redrive or replay must not overwrite the result of a later event. */

const [SEED = 1] = SEEDS

async function release(shop: Shop, ...handlers: readonly Handler[]): Promise<void> {
  shop.traffic.isOn = false
  await shop.deploy({ consumers: { shop: { handlers } } })
}

async function publish(shop: Shop, type: string, name: string, more = {}): Promise<void> {
  await shop.perform(() => shop.publish(eventOf(type, { name, n: shop.written.length, group: 'tea', ...more })))
  await untilSent(shop)
}

describe('a schema has rejected a price, and a later price was handled', () => {
  async function fixTheSchema() {
    const shop = openShop(SEED)
    const prices: string[] = []
    const version = (currency: z.ZodType): Handler => {
      const PriceSet = defineEvent({ type: 'price.set', schema: z.looseObject({ name: z.string(), currency }) })
      return on(PriceSet, 'send-confirmation', ({ data }) => void prices.push(data.name), { onDeadLetter: 'continue' })
    }
    await release(shop, version(z.string()))
    await publish(shop, 'price.set', 'old')
    await publish(shop, 'price.set', 'new', { currency: 'EUR' })
    await release(shop, version(z.string().default('EUR')))
    return { shop, prices, page: await shop.read('guides/changes.md#schema-evolution-and-event-versioning') }
  }

  it('the printed redrive changes nothing and warns, so that the old price can be discarded', async () => {
    const { shop, prices, page } = await fixTheSchema()
    page.says('[Check that the redrive is safe](../operate/dead-letters.md#is-it-safe-to-redrive) before you add')
    expect((await page.peek('redrive', 'any')).words).toContain('Later events of group tea')
    await shop.type(`discard ${idOf(shop, 'old')} --handler shop/send-confirmation --unfinished --reason stale --yes`)
    await page.confirm('redrive')
    expect(await shop.finish()).toEqual({})
    expect(prices).toEqual(['new'])
  })

  it('a redrive without that check keeps the old price, unless it has --out-of-order', async () => {
    const { shop, prices, page } = await fixTheSchema()
    await page.confirm('redrive', 1)
    await shop.pass(MINUTE)
    expect(prices).toEqual(['new'])
    await shop.type('redrive --all --out-of-order --yes')
    await shop.pass(MINUTE)
    expect(prices).toEqual(['new', 'old'])
  })
})

it.each([
  ['stays paid if the replay names both', 'shop/create --handler shop/settle', 'paid'],
  ['is open again if the replay names only the first', 'shop/create', 'open'],
])('an invoice that two handlers write %s', async (_, handlers, expected) => {
  const shop = openShop(SEED)
  const states: string[] = []
  const setting = (type: string, name: string) =>
    on(type, name, ({ data }) => void states.push((data as Order).name), { replayable: true })
  await release(shop, setting('invoice.created', 'create'), setting('invoice.paid', 'settle'))
  await publish(shop, 'invoice.created', 'open')
  await publish(shop, 'invoice.paid', 'paid')
  expect(states.splice(0)).toEqual(['open', 'paid'])

  const page = await shop.read('operate/replay.md#replay-a-source', { 'shipping/prepare-parcel': handlers })
  page.says('Name every handler that writes the item')
  await page.next('replay')
  await shop.pass(MINUTE)
  expect(states.at(-1)).toBe(expected)
})
