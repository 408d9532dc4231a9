import { QueryCommand, ScanCommand } from '@aws-sdk/client-dynamodb'
import middy from '@middy/core'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createConsumer, createLedger, createSqsQueue, type Handler, on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { type LocalAwsOptions, startLocalAws } from '../../../src/testing/index.ts'

async function start(options: LocalAwsOptions = {}) {
  const aws = await startLocalAws(options)
  onTestFinished(aws.stop)
  const outbox = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable })
  const consumer = (name: string, handler: Handler, ignore: string[] = []) =>
    createConsumer({
      name,
      handlers: [handler],
      ignore,
      outbox,
      ledger: createLedger({ client: aws.dynamo, tableName: aws.ledgerTable }),
      queue: createSqsQueue({ client: aws.sqs, deadLetterQueueUrl: aws.env['DEAD_LETTER_QUEUE_URL'] ?? '' }),
    })
  return { aws, outbox, consumer }
}

const event = (type: string) => ({ source: 'shop', type, data: { order: 17 } })

it("the test kit's `deliverTo` routes each event to the consumer that handles the event's type", async () => {
  const { aws, outbox, consumer } = await start()
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const ran: string[] = []
  const step = (takes: string, ...writes: string[]) =>
    on(takes, 'step', (_, ctx) => {
      ran.push(takes)
      return ctx.commit([], { events: writes.map(event) })
    })
  await aws.deliverTo(
    consumer('payment', step('placed', 'paid')),
    middy(consumer('shipping', step('paid', 'shipped', 'counted'), ['counted'])) as never,
  )
  await outbox.transact({ events: [event('placed')] })
  await aws.idle()
  expect(ran).toEqual(['placed', 'paid'])
  expect(aws.unhandled()).toMatchObject([event('shipped')])
  expect(warn).toHaveBeenCalledWith('No handler takes the type shipped. Your handlers take: paid, placed.')
})

it("the test kit's `deliverTo` gives two consumers with one name one ledger", async () => {
  const { aws, outbox } = await start()
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const ran: string[] = []
  const mail = on('placed', 'mail', () => void ran.push('mail'))
  const pay = on('placed', 'pay', (_, ctx) => ctx.commit([], { events: [event('paid')] }), { emits: ['paid'] })
  const ship = on('paid', 'ship', () => void ran.push('ship'))
  await aws.deliverTo({ name: 'shop', handlers: [mail, pay] }, { name: 'shop', handlers: [mail, ship] })
  await outbox.transact({ events: [event('placed')] })
  await aws.idle()
  expect(ran.sort()).toEqual(['mail', 'ship'])
  expect(warn).not.toHaveBeenCalled()
})

it("the test kit's `deliverTo` sends events of every type to a plain SQS Lambda handler", async () => {
  const { aws, outbox } = await start()
  const types: string[] = []
  await aws.deliverTo(async ({ Records }) => void types.push(...Records.map(({ body }) => JSON.parse(body).type)))
  await outbox.transact({ events: [event('placed'), event('paid')] })
  await aws.idle()
  expect(types.sort()).toEqual(['paid', 'placed'])
})

it("the test kit's `runHandler` applies the handler's commit, and returns the committed items and events", async () => {
  const { aws } = await start({
    tables: { bills: { keys: ['order:N'], indexes: { byCustomer: ['customer', 'order'] } } },
  })
  const put = (order: unknown) => ({
    Put: {
      TableName: 'bills',
      Item: { order, customer: 'zoë' },
      ConditionExpression: 'attribute_not_exists(customer)',
    },
  })
  const bill = on('placed', 'bill', ({ data }, ctx) => ctx.commit([put(data)], { events: [event('billed')] }))
  for (const data of [10, 9])
    expect(await aws.runHandler(bill, { data, group: 'zoë' })).toEqual({
      items: [put(data)],
      events: [event('billed')],
      cancels: [],
    })
  await expect(aws.runHandler(bill, { data: 9 })).rejects.toMatchObject({ code: 'CONDITION_FAILED' })
  const forgetsAwait = on('placed', 'bill', (_, ctx) => void ctx.commit([put(9)]))
  await expect(aws.runHandler(forgetsAwait, { data: 9 })).rejects.toThrow('The handler bill did not finish')
  await expect(aws.runHandler(bill, event('paid'))).rejects.toThrow('that the handler bill takes: placed')

  const customer = { KeyConditionExpression: 'customer = :c', ExpressionAttributeValues: { ':c': { S: 'zoë' } } }
  const { Items } = await aws.dynamo.send(
    new QueryCommand({ TableName: 'bills', IndexName: 'byCustomer', ...customer }),
  )
  expect(Items?.map(({ order }) => order)).toEqual([{ N: '9' }, { N: '10' }])
  expect(await aws.dynamo.send(new ScanCommand({ TableName: aws.outboxTable }))).toMatchObject({ Count: 2 })
})

it("the test kit's `runHandler` does not take a handler for a new name of the previous call's", async () => {
  const { aws } = await start()
  await aws.runHandler(
    on('placed', 'first', () => {}),
    { data: 1 },
  )
  const send = vi.spyOn(aws.dynamo, 'send')
  await aws.runHandler(
    on('placed', 'second', () => {}),
    { data: 2 },
  )

  const requests = JSON.stringify(send.mock.calls.map(([{ input }]) => input))
  expect(requests).toContain('/second')
  expect(requests).not.toContain('/first')
})

it.each([
  ['no key', [], 'one or two keys'],
  ['two different types for one attribute', { keys: ['id:N'], indexes: { other: ['id:S'] } }, 'two different types'],
  ['an unknown property', { keys: ['id'], index: {} }, 'index'],
])('startLocalAws rejects a table definition with %s', async (_, shop, message) => {
  await expect(startLocalAws({ tables: { shop } })).rejects.toThrow(message)
})

it("the test kit's `speed` option shortens retry delays when `deliverTo` creates the consumer", async () => {
  const { aws, outbox } = await start({ speed: 30 })
  const fail = vi.fn(() => Promise.reject(new Error('no')))
  const handlers = [on('placed', 'ship', fail, { maxAttempts: 2, backoff: { firstSeconds: 20 } })]
  await aws.deliverTo({ name: 'shipping', handlers, logger: { info() {}, warn() {}, error() {} } })
  await outbox.transact({ events: [event('placed')] })
  await aws.idle()
  expect(fail.mock.calls.length).toEqual(2)
  expect(aws.queue('dead-letters.fifo').depth().visible).toEqual(1)
})

it("the test kit's `deliverTo` throws if its argument is neither a consumer nor consumer options", async () => {
  const { aws } = await start()
  const handlers = [on('placed', 'ship', () => {})]
  for (const wrong of [[{ name: 'shipping', handlers }], { name: 'shipping', handler: handlers }, undefined])
    await expect(aws.deliverTo(wrong as never)).rejects.toThrow('or its options')
})
