import { createOutbox } from 'dynamodb-outbox'

const outbox = createOutbox()

// Before, the write was followed by:
//   new SendMessageCommand({
//     QueueUrl,
//     MessageBody: JSON.stringify(order),
//     MessageDeduplicationId: order.orderId,
//     MessageGroupId: order.customerId,
//     MessageAttributes: { event: { DataType: 'String', StringValue: 'order.placed' } },
//   })
export async function handler(order: { orderId: string; customerId: string }) {
  const { orderId, customerId } = order
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.APP_TABLE, Item: { pk: `order/${orderId}`, ...order } } }],
    events: [{ source: 'shop', type: 'order.placed', key: `placed/${orderId}`, group: customerId, data: order }],
  })
}
