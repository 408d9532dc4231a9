import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import middy from '@middy/core'
import { instrumentConsumer } from 'dynamodb-outbox/middy'
import { createShopConsumer } from '../src/shop-consumer.ts'
import { createTableMailer } from '../src/table-mailer.ts'
import { shopTable } from './shop-table.ts'

// By default, the AWS SDK waits for an answer without a time limit.
const requestHandler = { connectionTimeout: 1000, requestTimeout: 2000, throwOnRequestTimeout: true }
const documentClient = DynamoDBDocumentClient.from(new DynamoDBClient({ requestHandler }))
const mailer = createTableMailer({ documentClient, shopTable, now: Date.now })
const consumer = createShopConsumer({ shopTable, mailer, now: Date.now })

/** Runs on the FIFO queue with the orders. */
export const handler = middy(consumer, { timeoutEarlyInMillis: 0 }).use(instrumentConsumer())
