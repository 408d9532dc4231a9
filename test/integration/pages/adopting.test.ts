import { join } from 'node:path'
import { CreateQueueCommand } from '@aws-sdk/client-sqs'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createOutbox, isOutboxError } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { describeTestsOf, openPage, writePage } from './open-page.ts'

const PAGE = 'docs/start/adopting.md'

await describeTestsOf(PAGE, ['place-order.test.ts', 'create-task.test.ts', 'add-user.test.ts'])

it('a failed condition has its index, item and reasons where the page says', async () => {
  const { put } = await openPage(PAGE, { orders: ['orderId'] })
  await put('orders', { orderId: 'old', total: 3 })
  const create = (orderId: string) => ({
    Put: {
      TableName: 'orders',
      Item: { orderId },
      ConditionExpression: 'attribute_not_exists(orderId)',
      ReturnValuesOnConditionCheckFailure: 'ALL_OLD' as const,
    },
  })
  const request = { writes: [create('new'), create('old')], events: [{ source: 'shop', type: 'a', data: {} }] }
  const error = await createOutbox()
    .transact(request)
    .catch((thrown) => thrown)
  expect(isOutboxError(error, 'CONDITION_FAILED')).toBe(true)
  expect(error.details).toMatchObject({ index: 1, item: { orderId: 'old', total: 3 } })
  expect(error.cause.CancellationReasons).toMatchObject([
    { Code: 'None' },
    { Code: 'ConditionalCheckFailed' },
    { Code: 'None' },
  ])
})

it('the recipe for ReturnValues publishes each result of 20 concurrent updates once', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { stock: ['sku'] })
  await put('stock', { sku: 'tea', available: 18 })
  const { takeStock } = await open('take-stock.ts')
  const results = await Promise.all(Array.from({ length: 20 }, () => takeStock('tea', 1)))
  const levels = Array.from({ length: 18 }, (_, available) => ({ sku: 'tea', available }))
  expect(results.filter((result) => result === 'sold out')).toHaveLength(2)
  expect(results).toEqual(expect.arrayContaining(levels))
  expect(new Set((await aws.events()).map(({ data }) => data))).toEqual(new Set(levels))
  expect(await read('stock')).toEqual([{ sku: 'tea', available: 0, version: 18 }])
  expect(await takeStock('coffee', 1)).toBe('not found')
})

it('the recipe for ReturnValues writes nothing if it loses 20 races', async () => {
  const { aws, open, put, read } = await openPage(PAGE, { stock: ['sku'] })
  const { takeStock } = await open('take-stock.ts')
  let version = 0
  vi.spyOn(Math, 'random').mockReturnValue(0)
  vi.spyOn(DynamoDBDocument.prototype, 'get').mockImplementation(async () => {
    const Item = { sku: 'tea', available: 5, version }
    await put('stock', { ...Item, version: ++version })
    return { Item }
  })
  await expect(takeStock('tea', 1)).rejects.toThrow('Too many concurrent updates')
  expect([await read('stock'), await aws.events()]).toEqual([[{ sku: 'tea', available: 5, version: 20 }], []])
})

it('only a key deduplicates a repeated call on a queue with ContentBasedDeduplication', async () => {
  const { aws } = await openPage(PAGE)
  const Attributes = { FifoQueue: 'true', ContentBasedDeduplication: 'true' }
  const { QueueUrl: queueUrl = '' } = await aws.sqs.send(new CreateQueueCommand({ QueueName: 'old.fifo', Attributes }))
  await aws.startRelay({ routes: [{ to: createSqsPublisher({ client: aws.sqs, queueUrl, body: 'data' }) }] })
  const write = (data: string, key?: string) =>
    createOutbox().transact({ events: [{ source: 'shop', type: 'a', key, data }] })
  for (const _ of ['call', 'retry']) await Promise.all([write('plain'), write('at noon', 'k')])
  await expect(write('a second later', 'k')).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  await aws.idle()
  expect(
    aws
      .queue(queueUrl)
      .receive(10)
      .map(({ body }) => body)
      .sort(),
  ).toEqual(['at noon', 'plain', 'plain'])
})

it('the sample consumer reserves stock once for a placed order', async () => {
  const { aws, open, read } = await openPage(PAGE, { orders: ['orderId'], reservations: ['orderId'] })
  await aws.deliverTo((await open('reserve-stock.ts')).handler)
  await (await open('place-order.ts')).placeOrder({ orderId: 'o-1', customerId: 'c-1' })
  await aws.idle()
  expect((await read('reservations')).map(({ orderId }) => orderId)).toEqual(['o-1'])
})

it('the sample stream handler skips only the changes made through the outbox', async () => {
  const { handler } = await import(join(await writePage(PAGE), 'on-change.ts'))
  const log = vi.spyOn(console, 'log').mockReturnValue()
  onTestFinished(() => log.mockRestore())
  const marked = (S: string) => ({ outboxMark: { S } })
  const changes = {
    created: { NewImage: {} },
    'created with the outbox': { NewImage: marked('1') },
    'updated with the outbox': { OldImage: marked('1'), NewImage: marked('2') },
    updated: { OldImage: marked('2'), NewImage: marked('2') },
    replaced: { OldImage: marked('2'), NewImage: {} },
    deleted: { OldImage: marked('2') },
  }
  const Records = Object.entries(changes).map(([S, images]) => ({ dynamodb: { Keys: { orderId: { S } }, ...images } }))
  await handler({ Records })
  expect(log.mock.calls.flat()).toEqual(
    ['created', 'updated', 'replaced', 'deleted'].map((change) => `Order ${change} is handled here`),
  )
})
