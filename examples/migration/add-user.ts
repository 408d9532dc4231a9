import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createOutbox } from 'dynamodb-outbox'

// This producer writes marshalled items, so it passes its client.
const outbox = createOutbox({ client: new DynamoDBClient() })

// Before, the write was followed by:
//   new PutEventsCommand({
//     Entries: [{ EventBusName, Source: 'app.users', DetailType: 'User Added', Detail: JSON.stringify(user) }],
//   })
export async function handler({ userId }: { userId: string }) {
  const user = { userId }
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.APP_TABLE, Item: { pk: { S: `user/${userId}` } } } }],
    events: [{ source: 'app.users', type: 'User Added', key: `added/${userId}`, data: user }],
  })
}
