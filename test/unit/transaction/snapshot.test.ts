import { expect, it } from 'vitest'
import { z } from 'zod'
import { defineEvent } from '../../../src/event/define-event.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'

class Order {
  status = 'placed'
}
const Changed = defineEvent({ type: 't', schema: z.object({ status: z.string() }) })

function open() {
  const dynamo = createFakeDynamo()
  const outbox = createOutbox({ documentClient: dynamo.client, tableName: 'outbox', region: 'us-east-1' })
  const body = (key: string) => JSON.parse(dynamo.table('outbox').get(`K#s/${key}`, '-')?.['body']?.S ?? '')
  return { outbox, body, item: () => dynamo.table('ledger').get('o', '-') }
}

it('outbox.collect is not affected if the caller mutates an event or item after adding it', async () => {
  const { outbox, body, item } = open()
  await outbox.collect((tx) => {
    const [data, headers, time] = [new Order(), { step: '1' }, new Date(0)]
    const Item = { pk: 'o', sk: '-', tags: new Set(['a']), lines: [1], bytes: new Uint8Array([1]) }
    tx.write({ Put: { TableName: 'ledger', Item } })
    tx.enqueue({ source: 's', type: 't', key: 'a', data, headers, time })
    data.status = 'paid'
    headers.step = '2'
    time.setTime(1000)
    Item.tags.add('b')
    Item.lines.push(2)
    Item.bytes.fill(2)
    tx.enqueue({ source: 's', type: 't', key: 'b', data, headers, time })
  })
  expect(body('a')).toMatchObject({ data: { status: 'placed' }, step: '1', time: '1970-01-01T00:00:00.000Z' })
  expect(body('b')).toMatchObject({ data: { status: 'paid' }, step: '2' })
  expect(item()).toMatchObject({ tags: { SS: ['a'] }, lines: { L: [{ N: '1' }] } })
  expect(item()?.['bytes']?.B?.[0]).toBe(1)
})

it('transact stores a NumberValue-like object as a DynamoDB number', async () => {
  const { outbox, item } = open()
  const total = Object.defineProperties({}, { toAttributeValue: { value: () => {} }, toString: { value: () => '12' } })
  await outbox.transact({
    writes: [{ Put: { TableName: 'ledger', Item: { pk: 'o', sk: '-', total } } }],
    events: [{ source: 's', type: 't', data: null }],
  })
  expect(item()?.['total']).toEqual({ N: '12' })
})

it("outbox.collect validates an enqueued event against the event's schema", async () => {
  const call = open().outbox.collect((tx) => tx.enqueue(Changed.create({ source: 's', data: {} as never })))
  await expect(call).rejects.toMatchObject({ details: { path: 'events[0].data.status' } })
})

it('transact is not affected if the caller mutates its arguments while the call is in progress', async () => {
  const { outbox, body, item } = open()
  const data = { pk: 'o', sk: '-', status: 'placed' }
  const events = ['a', 'b'].map((key) => Changed.create({ source: 's', key, data }))
  const call = outbox.transact({ writes: [{ Put: { TableName: 'ledger', Item: data } }], events })
  data.status = 'paid'
  await call
  expect(body('b').data.status).toEqual('placed')
  expect(item()?.['status']?.S).toEqual('placed')
})
