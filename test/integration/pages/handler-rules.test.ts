import { join } from 'node:path'
import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { marshall } from '@aws-sdk/util-dynamodb'
import { expect, it } from 'vitest'
import { createConsumer } from '../../../src/consumer/index.ts'
import { replay } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { ANN } from '../../support/setups/wired-shop.ts'
import { openPage, writePage } from './open-page.ts'

const PAGE = 'docs/reference/handler-rules.md'

it('a replay of a past period leaves the view alone, and a whole one repairs it', async () => {
  const { aws, open, read } = await openPage(PAGE, { shop: ['pk'] })
  await aws.deliverTo(createConsumer({ name: 'views', handlers: [(await open('last-order.ts')).lastOrder] }))
  const { handler: placeOrder } = await import(join(await writePage('docs/start/get-started.md'), 'place-order.ts'))
  const Key = { pk: 'last-order/customer-1' }
  const view = async () => (await read('shop')).find(({ pk }) => pk === Key.pk)
  const replayView = async (period: object) => {
    const options = { source: 'shop', handlers: ['views/last-order'], onEstimate: () => true, ...ANN, ...period }
    const { replayed } = await replay(aws.system(), options)
    await aws.idle()
    return [replayed, (await view())?.['orderId']]
  }

  await placeOrder({ orderId: 'order-1', customerId: 'customer-1', item: 'tea' })
  await aws.advanceTime(HOUR)
  const to = aws.clock.now()
  await aws.advanceTime(HOUR)
  await placeOrder({ orderId: 'order-2', customerId: 'customer-1', item: 'tea' })
  await aws.idle()
  expect(await replayView({ to })).toEqual([1, 'order-2'])

  await aws.dynamo.send(
    new PutItemCommand({ TableName: 'shop', Item: marshall({ ...(await view()), orderId: 'wrong' }) }),
  )
  expect(await replayView({})).toEqual([2, 'order-2'])
})
