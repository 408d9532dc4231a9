import { GetItemCommand } from '@aws-sdk/client-dynamodb'
import { afterEach, expect, it, vi } from 'vitest'
import { createConsumer, createLedger, createSqsQueue, on, permanentError } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws } from '../../../src/testing/index.ts'

afterEach(() => vi.unstubAllEnvs())

const EVENT = { source: 'shop', type: 'order.placed', key: 'o-1', data: { item: 'tea' } }

it('outbox and consumers need no options if the environment names tables and queues', async () => {
  await using aws = await startLocalAws({ tables: { shop: ['pk'], ledger: ['account'] } })
  for (const [name, value] of Object.entries({ ...aws.env, LEDGER_KEEP_DAYS: '60' })) vi.stubEnv(name, value)
  const item = (n: number) => ({ pk: `item-${n}`, sizes: new Set([1, 2]), note: { none: undefined } })
  const save = (n: number) => ({ Put: { TableName: process.env['SHOP_TABLE'], Item: item(n) } })

  const place = on('order.placed', 'place', (_, ctx) =>
    ctx.commit([save(2)], { events: [{ ...EVENT, type: 'order.paid', key: 'o-2' }] }),
  )
  const paid: unknown[] = []
  const pay = on('order.paid', 'pay', (event) => paid.push(event.key))
  const refuse = on(['order.placed', 'order.paid'], 'refuse', () => {
    throw permanentError('it is not for this consumer')
  })
  await aws.deliverTo(
    createConsumer({ name: 'shop', handlers: [place, pay] }),
    createConsumer({ name: 'other', handlers: [refuse] }),
  )
  await createOutbox().transact({ writes: [save(1)], events: [EVENT] })
  await aws.idle()

  expect(paid).toEqual(['o-2'])
  expect(aws.queue('dead-letters.fifo').depth().visible).toBe(2)
  for (const n of [1, 2]) {
    const Key = { pk: { S: `item-${n}` } }
    const { Item } = await aws.dynamo.send(new GetItemCommand({ TableName: 'shop', Key }))
    expect(Item).toEqual({ ...Key, sizes: { NS: expect.arrayContaining(['1', '2']) }, note: { M: {} } })
  }
})

it.each([
  ['OUTBOX_TABLE', () => createOutbox()],
  ['LEDGER_TABLE', () => createLedger()],
  ['DEAD_LETTER_QUEUE_URL', () => createSqsQueue()],
])('an error names %s if it is missing', (variable, create) => {
  vi.stubEnv(variable, undefined)
  expect(create).toThrow(
    new RegExp(`is missing. Set it, or ${variable} in the environment.* start your code with .dynamodb-outbox dev`),
  )
})
