import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CreateQueueCommand } from '@aws-sdk/client-sqs'
import { expect, it, onTestFinished } from 'vitest'
import { createOutbox, isOutboxError } from '../../../src/index.ts'
import { createSqsPublisher } from '../../../src/relay/index.ts'
import { describeTestsOf, openPage, repeat, writePage } from './open-page.ts'

const PAGE = 'docs/start/adopting.md'

await describeTestsOf(PAGE, ['place-order.test.mts'])

/** Stands in for Vitest in the page's test, so that we can run that test and expect it to fail. */
const RUNNER = `export { expect, onTestFinished as afterAll } from 'vitest'
  export let run
  export const it = (_, test) => void (run = test)`

it.each([
  ['type', 'place-order.ts', "'order.placed'", "'order.plased'", 'to match object'],
  ['type', 'routes.json', '"order.placed"', '"order.plased"', 'to match object'],
  ['source', 'place-order.ts', "'shop'", "'shopp'", 'to match object'],
  ['source', 'routes.json', '"shop"', '"shopp"', 'to match object'],
  ['field', 'routes.json', '"event": "type"', '"event": "tipe"', 'attributes'],
  ['field of the data', 'routes.json', '"event": "type"', '"event": "data.tipe"', 'to match object'],
  ['attribute name', 'routes.json', '"event"', '"evnet"', 'to match object'],
  ['option', 'routes.json', '"body"', '"bodi"', 'bodi'],
])("the page's test fails for a mistyped %s in %s", async (_, file, right, wrong, failure) => {
  const folder = await writePage(PAGE)
  const edit = async (name: string, from: string, to: string): Promise<void> => {
    const text = await readFile(join(folder, name), 'utf8')
    expect(text).toContain(from)
    await writeFile(join(folder, name), text.replace(from, to))
  }
  await edit(file, right, wrong)
  await edit('place-order.test.mts', "'vitest'", "'./runner.js'")
  await writeFile(join(folder, 'runner.js'), RUNNER)
  const { env } = process
  process.env = { ...env }
  onTestFinished(() => {
    process.env = env
  })
  await import(join(folder, 'place-order.test.mts'))
  const { run } = await import(join(folder, 'runner.js'))
  await expect(run()).rejects.toThrow(failure)
})

it('the migrated producer writes one event, even if the call is repeated', async () => {
  const { aws, open } = await openPage(PAGE, { orders: ['orderId'] })
  const { placeOrder } = await open('place-order.ts')
  await repeat(() => placeOrder({ orderId: 'o-1', customerId: 'c-1' }))
  expect(await aws.events()).toHaveLength(1)
})

it('marshalled items are written only if the outbox has the client', async () => {
  const { aws, read } = await openPage(PAGE, { orders: ['orderId'] })
  const writes = [{ Put: { TableName: 'orders', Item: { orderId: { S: 'o-1' } } } }]
  await expect(createOutbox().transact({ writes })).rejects.toThrow()
  await createOutbox({ client: aws.dynamo }).transact({ writes })
  expect(await read('orders')).toEqual([{ orderId: 'o-1' }])
})

it('a FIFO queue gets a group id for each event without a group', async () => {
  const { aws } = await openPage(PAGE)
  await aws.deliverTo([{ to: [{ kind: 'sqs', name: 'orders.fifo' }] }])
  await createOutbox().transact({ events: [1, 2].map((data) => ({ source: 'shop', type: 'a', data })) })
  await aws.idle()
  expect(new Set(aws.sent('orders.fifo').map(({ MessageGroupId }) => MessageGroupId)).size).toBe(2)
})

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

it.each([undefined, 'ann'])(
  'a second create ends in one of the three ways that the page names (group: %s)',
  async (group) => {
    await openPage(PAGE, { orders: ['orderId'] })
    const Put = { TableName: 'orders', Item: { orderId: 'o-1' }, ConditionExpression: 'attribute_not_exists(orderId)' }
    const create = (key: string, data: string) =>
      createOutbox().transact({ writes: [{ Put }], events: [{ source: 'shop', type: 'a', key, group, data }] })
    await create('placed/o-1', 'tea')
    expect(await create('placed/o-1', 'tea')).toMatchObject({ duplicate: true })
    await expect(create('placed/o-1', 'cake')).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await expect(create('unused', 'tea')).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  },
)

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
