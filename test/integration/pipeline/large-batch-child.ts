import { json } from 'node:stream/consumers'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { SQSClient } from '@aws-sdk/client-sqs'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { createRelay } from '../../../src/relay/relay.ts'
import type { StreamEvent } from '../../../src/relay/stream-record.ts'
import { peakKilobytes } from '../../support/peak-memory.ts'

/**
 * This script relays the stream batch that it reads from stdin, and prints the number of failed records and its peak
 * memory use in MB.
 */
const [dynamoEndpoint = '', sqsEndpoint = '', tableName = '', queueUrl = '', region = ''] = process.argv.slice(2)
const credentials = { accessKeyId: 'test', secretAccessKey: 'test' }
const sqs = new SQSClient({ endpoint: sqsEndpoint, region, credentials })
const relay = createRelay({
  client: new DynamoDBClient({ endpoint: dynamoEndpoint, region, credentials }),
  tableName,
  routes: [{ to: createSqsPublisher({ client: sqs, queueUrl }) }],
})
const event = (await json(process.stdin)) as StreamEvent
let failures = event.Records.length
// Retry a failed batch as Lambda would, because requests can time out on a busy test machine.
for (let tries = 0; tries < 3 && failures > 0; tries++) failures = (await relay(event)).batchItemFailures.length
const megabytes = peakKilobytes() / 1024
process.stdout.write(JSON.stringify({ failures, megabytes }), () => process.exit())
