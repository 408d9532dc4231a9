import { createOutbox } from 'dynamodb-outbox'

const outbox = createOutbox()

export async function handler({ orderId }: { orderId: string }) {
  await outbox.transact({
    writes: [
      {
        Update: {
          TableName: process.env.SHOP_TABLE,
          Key: { pk: orderId },
          UpdateExpression: 'SET paid = :true',
          ConditionExpression: 'attribute_exists(pk) AND attribute_not_exists(canceled)',
          ExpressionAttributeValues: { ':true': true },
        },
      },
    ],
    cancels: [{ source: 'shop', timer: `unpaid/${orderId}` }],
  })
}
