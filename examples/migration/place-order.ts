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
export async function handler({ orderId, customerId }: { orderId: string; customerId: string }) {
  const order = { orderId, customerId }
  const Item = { pk: `order/${orderId}`, orderId, customerId }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.APP_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } }],
    events: [{ source: 'shop', type: 'order.placed', key: `placed/${orderId}`, group: customerId, data: order }],
  })
}
