import { DynamoDBDocumentClient } from '@aws-sdk/lib-dynamodb'
import { createOutbox, defineEvent, type StandardSchema } from 'dynamodb-outbox'
import { type Consumer, createConsumer, createLedger, createSqsQueue, on } from 'dynamodb-outbox/consumer'
import { createEventBridgePublisher } from 'dynamodb-outbox/event-bridge'
import { redrive } from 'dynamodb-outbox/ops'
import { createSqsPublisher } from 'dynamodb-outbox/relay'
import { type LambdaHandler, type SqsEvent, startLocalAws } from 'dynamodb-outbox/testing'

const schema: StandardSchema<{ orderId: string }> = {
  '~standard': { version: 1, vendor: 'app', validate: (value) => ({ value: value as { orderId: string } }) },
}
const OrderPlaced = defineEvent({ type: 'order.placed', schema })

/** Writes, relays and handles an event on the local AWS. Throws unless it is handled exactly once. */
export async function handleOneEvent(wrap = (consumer: Consumer): LambdaHandler<SqsEvent> => consumer): Promise<void> {
  const handled: string[] = []
  const aws = await startLocalAws()
  try {
    const { outboxTable, ledgerTable, clock } = aws
    const documentClient = DynamoDBDocumentClient.from(aws.dynamo)
    const queue = await aws.createQueue('orders.fifo', { deadLetter: true })
    const consumer = createConsumer({
      name: 'app',
      ledger: createLedger({ documentClient, tableName: ledgerTable, clock }),
      queue: createSqsQueue({ client: aws.sqs, queueUrl: queue.url, deadLetterQueueUrl: `${queue.deadLetterUrl}` }),
      handlers: [on(OrderPlaced, 'note', async (event) => void handled.push(event.data.orderId))],
      clock,
    })
    await aws.startRelay({ routes: [{ to: createSqsPublisher({ client: aws.sqs, queueUrl: queue.url }) }] })
    aws.startConsumer({ queue, consumer: wrap(consumer), mapping: { reportBatchItemFailures: true } })
    const outbox = createOutbox({ documentClient, tableName: outboxTable, clock })
    await outbox.transact({ events: [OrderPlaced.create({ source: 'app', key: '1', data: { orderId: 'o-1' } })] })
    await aws.idle()
  } finally {
    await aws.stop()
  }
  const result = [...handled, typeof createEventBridgePublisher, typeof redrive].join()
  if (result !== 'o-1,function,function') throw new Error(`Expected one handled event, got ${result}`)
}
