import { join } from 'node:path'
import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { createConsumerKit } from '../../support/setups/consumer-kit.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'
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

it.each([
  ['hold', 'wait until a dead letter is redriven', [1, 3]],
  ['continue', 'run before a dead letter is redriven', [3, 2]],
])('with `onDeadLetter: %s`, later price updates %s', async (onDeadLetter, _, expected) => {
  const { updatePrice } = await import(join(await writePage(PAGE), 'update-price.ts'))
  const kit = createConsumerKit({
    handlers: [onDeadLetter === 'hold' ? updatePrice : { ...updatePrice, onDeadLetter }],
    consumer: {
      around: ({ data }, { redriven }, next) => (data === 2 && !redriven ? Promise.reject(new Error('no')) : next()),
    },
  })
  await kit.send(...[1, 2, 3].map((n) => ({ group: 'tea', n, type: 'price.changed', data: n })))
  for (const price of expected) {
    await kit.drain()
    expect(kit.committer.requests.at(-1)?.writes).toMatchObject([
      { Update: { Key: { pk: 'tea' }, ExpressionAttributeValues: { ':price': price } } },
    ])
    await kit.redriveAll()
  }
})

it('`onDeadLetter: hold` blocks a group across event types that share a handler name', async () => {
  const track = (status: string) =>
    on(
      `order.${status}`,
      'track-order',
      ({ group: pk }, ctx) => ctx.commit([{ Put: { TableName: 'tracking', Item: { pk, status } } }]),
      { onDeadLetter: 'hold' },
    )
  const kit = createConsumerKit({
    handlers: [track('placed'), track('shipped')],
    consumer: {
      around: ({ type }, { redriven }, next) =>
        type === 'order.placed' && !redriven ? Promise.reject(new Error('no')) : next(),
    },
  })
  const written = () => kit.committer.requests.flatMap(({ writes }) => writes)
  await kit.send({ group: 'o-1', n: 1, type: 'order.placed' }, { group: 'o-1', n: 2, type: 'order.shipped' })
  await kit.drain()
  expect(written()).toEqual([])
  expect(kit.left()).toEqual(0)
  await kit.redriveAll()
  await kit.drain()
  expect(written()).toMatchObject(['placed', 'shipped'].map((status) => ({ Put: { Item: { pk: 'o-1', status } } })))
})
