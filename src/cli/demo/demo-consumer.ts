import { DynamoDBDocumentClient, GetCommand, UpdateCommand } from '@aws-sdk/lib-dynamodb'
import type { Mailer } from '../../../examples/shop/src/send-confirmation.ts'
import { shopOptions } from '../../../examples/shop/src/shop-consumer.ts'
import { systemClock } from '../../base/clock.ts'
import { createConsumer } from '../../consumer/consumer.ts'
import { createSqsQueue } from '../../consumer/sqs-queue.ts'
import { createLedger } from '../../ledger/dynamo-ledger.ts'
import { createOutbox } from '../../outbox/create-outbox.ts'
import { connectLocalAws } from '../../testing/lambda/connection.ts'
import { createChildClock } from './fast-forward.ts'

export type DemoSettings = {
  readonly shopTable: string
  readonly queueUrl: string
  readonly deadLetterQueueUrl: string
  /**
   * The ids of the orders for which the consumer simulates a crash, by killing its process right after it sends the
   * confirmation email.
   */
  readonly killAfterMail: readonly string[]
}

/**
 * Runs the sample shop's consumer in a child process. A DynamoDB table fakes the mail service: it stores one mail per
 * idempotency key, and counts the requests.
 *
 * For some orders, the process is killed at the worst moment: after sending the mail, but before recording that in the
 * ledger.
 */
const { dynamo, sqs, outboxTable, ledgerTable } = connectLocalAws()
const { clock, follow, withoutBackoff } = createChildClock()
const { shopTable, queueUrl, deadLetterQueueUrl, killAfterMail } = JSON.parse(
  process.env['SHOP_DEMO'] ?? '',
) as DemoSettings
const documentClient = DynamoDBDocumentClient.from(dynamo)

const mailer: Mailer = {
  send: async ({ orderId, idempotencyKey }) => {
    const blocked = await documentClient.send(
      new GetCommand({ TableName: shopTable, Key: { pk: `BLOCKED#${orderId}` } }),
    )
    if (blocked.Item !== undefined) throw new Error('the mail service refuses this address')

    const { Attributes } = await documentClient.send(
      new UpdateCommand({
        TableName: shopTable,
        Key: { pk: `MAIL#${idempotencyKey}` },
        UpdateExpression: 'SET orderId = :order, #at = if_not_exists(#at, :now) ADD asked :one',
        ExpressionAttributeNames: { '#at': 'at' },
        ExpressionAttributeValues: { ':order': orderId, ':now': systemClock.now(), ':one': 1 },
        ReturnValues: 'UPDATED_NEW',
      }),
    )

    if (Attributes?.['asked'] === 1 && killAfterMail.includes(orderId)) process.kill(process.pid, 'SIGKILL')
  },
}

const quiet = { info: () => {}, warn: () => {}, error: () => {} }

const consumer = createConsumer({
  ...shopOptions({ shopTable, mailer }),
  clock,
  logger: quiet,
  ledger: createLedger({ documentClient, tableName: ledgerTable, clock }),
  queue: withoutBackoff(createSqsQueue({ client: sqs, queueUrl, deadLetterQueueUrl })),
  outbox: createOutbox({ documentClient, tableName: outboxTable, clock }),
})

export const handler = follow(consumer)
