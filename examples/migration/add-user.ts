import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createOutbox } from 'dynamodb-outbox'

// This producer writes marshalled items, so it passes its client.
const outbox = createOutbox({ client: new DynamoDBClient() })

// Before, the write was followed by:
//   new PutEventsCommand({
//     Entries: [{ EventBusName, Source: 'app.users', DetailType: 'User Added', Detail: JSON.stringify(user) }],
//   })
export async function handler(user: { userId: string }) {
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.APP_TABLE, Item: { pk: { S: `user/${user.userId}` } } } }],
    events: [{ source: 'app.users', type: 'User Added', key: `added/${user.userId}`, data: user }],
  })
}
