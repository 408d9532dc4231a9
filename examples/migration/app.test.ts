import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { startLocalAws } from 'dynamodb-outbox/testing'
import { orders, tasks, users } from './routes.ts'

const aws = await startLocalAws({ tables: { app: ['pk'] } })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const placeOrder = await import('./place-order.ts')
const createTask = await import('./create-task.ts')
const addUser = await import('./add-user.ts')
await aws.deliverTo([
  { ...orders.filter, to: [{ kind: 'sqs', name: 'orders.fifo', ...orders.format }] },
  { ...tasks.filter, to: [{ kind: 'sns-topic', name: 'tasks', ...tasks.format }] },
  { ...users.filter, to: [{ kind: 'event-bus', name: 'users', ...users.format }] },
])

test('the queue gets the same message as before', async () => {
  await placeOrder.handler({ orderId: 'o-1', customerId: 'c-1' })
  await aws.idle()

  const [message] = aws.sent('orders.fifo')
  assert.equal(message?.MessageBody, '{"orderId":"o-1","customerId":"c-1"}')
  assert.deepEqual(message.MessageAttributes?.event, { DataType: 'String', StringValue: 'order.placed' })
})

test('the topic gets the same message as before', async () => {
  for (const _ of ['call', 'retry']) await createTask.handler({ taskId: 't-1', tenantId: 'blue', priority: 5 })
  await aws.idle()

  assert.deepEqual(aws.sent('tasks'), [
    {
      Message: '{"taskId":"t-1","tenantId":"blue"}',
      Subject: 'New task',
      MessageAttributes: {
        tenant_id: { DataType: 'String', StringValue: 'blue' },
        priority: { DataType: 'Number', StringValue: '5' },
      },
    },
  ])
})

test('the bus gets the same event as before', async () => {
  for (const _ of ['call', 'retry']) await addUser.handler({ requestId: 'r-1', userId: 'u-1' })
  await aws.idle()

  const entries = aws.sent('users').map(({ Source, DetailType, Detail }) => ({ Source, DetailType, Detail }))
  assert.deepEqual(entries, [{ Source: 'app.users', DetailType: 'User Added', Detail: '{"userId":"u-1"}' }])
})
