import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocumentClient, GetCommand, UpdateCommand } from '@aws-sdk/lib-dynamodb'
import { permanentError } from 'dynamodb-outbox/consumer'
import type { Mailer } from './send-confirmation.ts'

/**
 * Plays the part of a mail service. Each mail is an item in the shop's table, and the idempotency key is its key. So a
 * second request with the same key sends no mail. `asked` counts the requests.
 *
 * If the table has an item `BLOCKED#<order id>`, the service refuses the mail of this order for good. Then a retry
 * cannot help, so the event goes to the dead-letter queue at once.
 */
export function createTableMailer({
  shopTable,
  now,
}: {
  readonly shopTable: string
  readonly now: () => number
}): Mailer {
  // By default, the AWS SDK waits for an answer without a time limit.
  const requestHandler = { connectionTimeout: 1000, requestTimeout: 2000, throwOnRequestTimeout: true }
  const documentClient = DynamoDBDocumentClient.from(new DynamoDBClient({ requestHandler }))
  return {
    send: async ({ orderId, idempotencyKey }) => {
      const { Item: blocked } = await documentClient.send(
        new GetCommand({ TableName: shopTable, Key: { pk: `BLOCKED#${orderId}` }, ConsistentRead: true }),
      )
      if (blocked !== undefined) throw permanentError('the mail service refuses this address')
      await documentClient.send(
        new UpdateCommand({
          TableName: shopTable,
          Key: { pk: `MAIL#${idempotencyKey}` },
          UpdateExpression: 'SET orderId = :order, #at = if_not_exists(#at, :now) ADD asked :one',
          ExpressionAttributeNames: { '#at': 'at' },
          ExpressionAttributeValues: { ':order': orderId, ':now': now(), ':one': 1 },
        }),
      )
    },
  }
}
