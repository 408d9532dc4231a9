import { describe, expect, it, vi } from 'vitest'
import { createPayOrder } from '../../../examples/shop/src/payment.ts'
import { createPlaceOrder } from '../../../examples/shop/src/place-order.ts'
import { shopOptions } from '../../../examples/shop/src/shop-consumer.ts'
import { createOutbox } from '../../../src/index.ts'
import { HOUR } from '../../support/durations.ts'
import { openExample, openPage } from './open-page.ts'

const ORDER = { orderId: '17', customerId: 'ann', sku: 'tea', quantity: 2 }

async function openTables() {
  const page = await openPage('examples/README.md', { shop: ['pk'] })
  return { ...page, item: async (key: string) => (await page.read('shop')).find(({ pk }) => pk === key) }
}

describe('the example shop', () => {
  async function openShop() {
    const tables = await openTables()
    await tables.put('shop', { pk: 'STOCK#tea', available: 5 })
    const parts = { outbox: createOutbox(), shopTable: 'shop', now: () => Date.now() }
    await tables.aws.deliverTo({ ...shopOptions(parts), ignore: ['stock.reserved', 'stock.rejected'] })
    return { ...tables, place: createPlaceOrder(parts), pay: createPayOrder(parts) }
  }

  it.each([{ pk: 'STOCK#tea' }, { paid: 1 }])('ignores %j in an order, and cancels it as unpaid', async (extra) => {
    const { aws, place, item } = await openShop()
    expect(await place({ ...ORDER, ...extra })).toEqual({ placed: true })
    await aws.advanceTime(HOUR)
    expect(await item('ORDER#17')).toEqual({ pk: 'ORDER#17', ...ORDER, canceled: expect.any(Number) })
    expect(await item('STOCK#tea')).toEqual({ pk: 'STOCK#tea', available: 3 })
    expect((await aws.events()).find(({ type }) => type === 'order.placed')?.data).toEqual(ORDER)
  })

  it.each([
    ['all its keys have', ''],
    ['only one of its keys has', 'K#shop/confirmation:'],
  ])('does not place a paid order again after %s expired', async (_, prefix) => {
    const { aws, place, pay, item, expire } = await openShop()
    await place(ORDER)
    await pay(ORDER)
    await aws.advanceTime(HOUR)
    await expire(prefix)
    const paid = await item('ORDER#17')

    expect(await place(ORDER)).toEqual({ placed: false })
    await aws.advanceTime(HOUR)
    expect(await item('ORDER#17')).toEqual(paid)
    expect(await item('STOCK#tea')).toMatchObject({ available: 3 })

    expect(await place({ ...ORDER, orderId: '18' })).toEqual({ placed: true })
    await aws.idle()
    expect(await item('STOCK#tea')).toMatchObject({ available: 1 })
  })

  it('writes nothing for another customer who uses the same id', async () => {
    const { aws, place, item } = await openShop()
    await place(ORDER)
    expect(await place({ ...ORDER, customerId: 'bob' })).toEqual({ placed: false })
    await aws.idle()
    expect(await item('ORDER#17')).toEqual({ pk: 'ORDER#17', ...ORDER })
    expect(await item('STOCK#tea')).toMatchObject({ available: 3 })
  })

  it('still throws for an invalid order', async () => {
    const { place } = await openShop()
    await expect(place({ ...ORDER, quantity: 0 })).rejects.toMatchObject({ code: 'INVALID_EVENT' })
  })
})

it('the example with a deadline keeps a paid order that is placed again after its key has expired', async () => {
  const { aws, item, expire } = await openTables()
  vi.stubEnv('SHOP_TABLE', 'shop')
  const handlerOf = async (name: string) => (await openExample(`timeout-and-cancel/${name}-order.ts`)).handler
  const place = await handlerOf('place')
  const order = { orderId: '17', item: 'tea' }
  await place(order)
  await (await handlerOf('pay'))(order)
  await place(order)
  await aws.advanceTime(HOUR)
  await expire()

  await expect(place(order)).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  expect(await item('17')).toEqual({ pk: '17', item: 'tea', paid: true })
})
