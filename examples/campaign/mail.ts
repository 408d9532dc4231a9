import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument } from '@aws-sdk/lib-dynamodb'
import { createConsumer, on, retryLater } from 'dynamodb-outbox/consumer'
import { CampaignStarted, MailRequested } from './events.ts'

const db = DynamoDBDocument.from(new DynamoDBClient())
const TableName = process.env.CAMPAIGNS_TABLE

// Keyed by the recipient's id, because two recipients can share an address, and a transaction cannot write an item twice.
const putMail = (campaignId: string, recipientId: string, state: 'queued' | 'sent') => ({
  Put: { TableName, Item: { pk: `mails/${campaignId}`, sk: recipientId, state } },
})

export const fanOut = on(
  CampaignStarted,
  'fan-out',
  async ({ data }, ctx) => {
    const { Items = [], LastEvaluatedKey } = await db.query({
      TableName,
      KeyConditionExpression: 'pk = :pk',
      ExpressionAttributeValues: { ':pk': `recipients/${data.campaignId}` },
      ExclusiveStartKey: ctx.cursor,
      ConsistentRead: true,
      // A page has room for 98 actions. Each recipient takes two, or four if you give its event a group.
      Limit: 24,
    })
    await ctx.commit(
      Items.map(({ sk }) => putMail(data.campaignId, sk, 'queued')),
      {
        // The key finds one recipient's mail. Commands print it, so it has an id and no address.
        events: Items.map(({ sk, email }) =>
          MailRequested.create({
            key: `${data.campaignId}/${sk}`,
            data: { campaignId: data.campaignId, subject: data.subject, recipientId: sk, to: email },
          }),
        ),
        next: LastEvaluatedKey,
      },
    )
  },
  { emits: [MailRequested] },
)

export const send = on(
  MailRequested,
  'send',
  async ({ data }, ctx) => {
    const response = await fetch(process.env.PROVIDER_URL ?? 'http://127.0.0.1:4025', {
      method: 'POST',
      headers: { 'Idempotency-Key': ctx.idempotencyKey },
      body: JSON.stringify({ to: data.to, subject: data.subject }),
      signal: ctx.signal,
    })
    // The limit counts starts. A slow network can still bring calls closer together.
    // This wait can outlast the provider's memory of the key. That risks a second mail, so do not copy it for money.
    if (response.status === 429) throw retryLater({ all: true, seconds: response.headers.get('Retry-After') })
    if (!response.ok) throw new Error(`The provider answered ${response.status}`)
    await ctx.commit([putMail(data.campaignId, data.recipientId, 'sent')])
  },
  // A tenth below the provider's quota of 50.
  { timeoutSeconds: 3, rateLimit: { runs: 45, perSeconds: 1 } },
)

export const mail = { name: 'mail', handlers: [fanOut, send] }
export const handler = createConsumer(mail)
