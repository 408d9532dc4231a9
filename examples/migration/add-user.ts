import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createOutbox } from 'dynamodb-outbox'

// This producer writes marshalled items, so it passes its client.
const outbox = createOutbox({ client: new DynamoDBClient() })

// Before, the write was followed by:
//   new PutEventsCommand({
//     Entries: [{ EventBusName, Source: 'app.users', DetailType: 'User Added', Detail: JSON.stringify(user) }],
//   })
export async function handler({ requestId, userId }: { requestId: string; userId: string }) {
  const user = { userId }
  const Item = { pk: { S: `user/${userId}` } }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.APP_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } }],
    // With a key from `userId`, a second person who asks for that id would look like a retry of the first.
    events: [{ source: 'app.users', type: 'User Added', key: `added/${requestId}`, data: user }],
  })
}
