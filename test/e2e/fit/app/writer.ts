import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { createOutbox } from 'dynamodb-outbox'

/** Writes an event to the outbox table that the environment names. Only the DynamoDB client is installed. */
const outbox = createOutbox({ client: new DynamoDBClient({}), tableName: process.env['OUTBOX_TABLE'] ?? '' })
outbox.transact({ events: [{ source: 'app', key: '1', type: 'order.placed', data: { orderId: 'o-1' } }] })
