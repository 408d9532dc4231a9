import { join } from 'node:path'
import { expect, it } from 'vitest'
import { createConsumerKit } from '../../support/consumer-kit.ts'
import { writePage } from './open-page.ts'

const open = async (file: string) => import(join(await writePage('docs/guides/keep-order.md'), file))

it.each([
  ['hold', [1, 3]],
  ['continue', [3, 2]],
])('with %s, the price before and after the redrive is %j', async (onDeadLetter, expected) => {
  const { updatePrice } = await open('update-price.ts')
  const kit = createConsumerKit({
    handlers: [onDeadLetter === 'hold' ? updatePrice : { ...updatePrice, onDeadLetter }],
    consumer: {
      around: ({ data }, { redriven }, next) => (data === 2 && !redriven ? Promise.reject(new Error('no')) : next()),
    },
  })
  await kit.send(...[1, 2, 3].map((n) => ({ group: 'tea', n, type: 'price.changed', data: n })))
  for (const price of expected) {
    await kit.drain()
    expect(kit.committer.requests.at(-1)?.writes).toMatchObject([{ Put: { Item: { pk: 'tea', price } } }])
    await kit.redriveAll()
  }
})

it('handlers of one name share a hold, so an order is not shipped before it is placed', async () => {
  const kit = createConsumerKit({
    handlers: (await open('track-order.ts')).trackOrder,
    consumer: {
      around: ({ type }, { redriven }, next) =>
        type === 'order.placed' && !redriven ? Promise.reject(new Error('no')) : next(),
    },
  })
  const written = () => kit.committer.requests.flatMap(({ writes }) => writes)
  await kit.send({ group: 'o-1', n: 1, type: 'order.placed' }, { group: 'o-1', n: 2, type: 'order.shipped' })
  await kit.drain()
  expect([written(), kit.left()]).toEqual([[], 0])
  await kit.redriveAll()
  await kit.drain()
  expect(written()).toMatchObject(['placed', 'shipped'].map((status) => ({ Put: { Item: { pk: 'o-1', status } } })))
})
