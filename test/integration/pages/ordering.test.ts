import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { redrive } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { openGroupedShop } from '../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'
import { openPage, repeat, writePage } from './open-page.ts'

const PAGE = 'docs/guides/ordering.md'

it('a failed price change blocks only its own product, and a late retry of a request changes nothing', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { products: ['productId'] })
  const { changePrice } = await open('change-price.ts')
  for (const productId of ['coffee', 'tea']) {
    await put('products', { productId })
    for (const price of [1, 2, 3, 1]) await repeat(() => changePrice(`${productId}-${price}`, productId, price))
  }
  await expect(changePrice('request', 'typo', 1)).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  expect(await read('products')).toMatchObject([{ price: 3 }, { price: 3 }])

  const handled: string[] = []
  const note = on('price.changed', 'note', ({ group, data }, { attempt }) => {
    if (group === 'coffee' && data === 2 && attempt === 1) throw new Error('not now')
    handled.push(`${group} ${data}`)
  })
  const shop = openWiredShop({ handlers: [note] })
  for (const { type, group, data } of await aws.events()) await shop.write({ type, group, data })
  await shop.run(MINUTE)
  expect(handled.slice(4)).toEqual(['coffee 2', 'coffee 3'])
})

it("the price sample keeps the product's other attributes", async () => {
  const { aws, open, put, read } = await openPage(PAGE, { catalog: ['pk'] })
  await put('catalog', { pk: 'tea', title: 'Sencha' })
  await aws.runHandler((await open('update-price.ts')).updatePrice, { group: 'tea', data: 3 })
  expect(await read('catalog')).toEqual([{ pk: 'tea', title: 'Sencha', price: 3 }])
})

it('a later price waits until the dead letter is redriven', async () => {
  const { updatePrice } = await import(join(await writePage(PAGE), 'update-price.ts'))
  const shop = openWiredShop({
    handlers: [updatePrice],
    around: ({ data }, { redriven }, next) => (data === 2 && !redriven ? Promise.reject(new Error('no')) : next()),
  })
  const catalog = shop.fake.createTable({
    TableName: 'catalog',
    KeySchema: [{ AttributeName: 'pk', KeyType: 'HASH' }],
    AttributeDefinitions: [{ AttributeName: 'pk', AttributeType: 'S' }],
    BillingMode: 'PAY_PER_REQUEST',
  })
  for (const data of [1, 2, 3]) await shop.write({ type: 'price.changed', group: 'tea', key: `${data}`, data })
  await shop.run(HOUR)
  expect(catalog.items()).toMatchObject([{ price: { N: '1' } }])
  expect(await shop.listed()).toEqual(['2 dead', '3 parked'])

  await redrive(shop.system, { ...ANN, select: { group: 'tea' } })
  await shop.run()
  expect(catalog.items()).toMatchObject([{ price: { N: '3' } }])
  expect(await shop.listed()).toEqual([])
})

it('a dead letter blocks its group across handlers', async () => {
  const shop = openGroupedShop(
    [
      ['order.placed', 'open'],
      ['order.canceled', 'cancel'],
    ],
    ['open 1'],
  )
  await shop.play('order.placed', 'order.canceled')
  expect(shop.done).toEqual([])
  shop.failing.clear()
  await shop.redrive()
  expect(shop.done).toEqual(['open 1', 'cancel 2'])
})

it("the receipt sample neither holds a customer's group, nor waits for another handler", async () => {
  const { sendReceipt } = await import(join(await writePage(PAGE), 'send-receipt.ts'))
  const refuse = (): never => {
    throw permanentError('no')
  }
  const log = vi.spyOn(console, 'log').mockImplementation((_, key) => key === '1' && refuse())
  onTestFinished(() => log.mockRestore())
  const shipped: unknown[] = []
  const shop = openWiredShop({
    handlers: [sendReceipt, on('order.placed', 'ship', ({ key }) => shipped.push(key === '3' ? refuse() : key))],
  })
  await shop.order([1, 2, 3, 4], 'ann')
  expect(shipped).toEqual(['1', '2'])
  expect(log.mock.calls.map(([, key]) => key)).toEqual(['1', '2', '3', '4'])
  expect(await shop.listed()).toEqual(['1 dead', '3 dead', '4 parked'])
})

describe("if a confirmation's mail is a dead letter", () => {
  async function play(mailOptions: { onDeadLetter?: 'continue' }) {
    const { BookingPaid, BookingCanceled } = await import(join(await writePage(PAGE), 'booking-events.ts'))
    const done: string[] = []
    const handle = (name: string, options = {}) =>
      on(
        [BookingPaid.type, BookingCanceled.type],
        name,
        ({ type }, { redriven }) =>
          name === 'mail' && type === BookingPaid.type && !redriven
            ? permanentError('no')
            : done.push(`${name} ${type}`),
        options,
      )
    const each = { seats: { handlers: [handle('seats')] }, mail: { handlers: [handle('mail', mailOptions)] } }
    const shop = openWiredShop({ consumers: ['seats', 'mail'], each })
    const data = { bookingId: 'b-1' }
    await shop.outbox.transact({ events: [BookingPaid.create({ data }), BookingCanceled.create({ data })] })
    await shop.run(HOUR)
    return { shop, done }
  }
  const SEATS = ['seats booking.paid', 'seats booking.canceled']

  it('a consumer of its own keeps the mails in order, and stops nothing else', async () => {
    const { shop, done } = await play({})
    expect(done).toEqual(SEATS)
    await redrive(shop.system, { select: { all: true }, ...ANN })
    await shop.run(HOUR)
    expect(done).toEqual([...SEATS, 'mail booking.paid', 'mail booking.canceled'])
  })

  it("the cancellation's mail overtakes it under 'continue'", async () => {
    expect((await play({ onDeadLetter: 'continue' })).done).toEqual([...SEATS, 'mail booking.canceled'])
  })
})
