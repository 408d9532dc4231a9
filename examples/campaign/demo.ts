import { setTimeout } from 'node:timers/promises'
import { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DynamoDBDocument, paginateQuery } from '@aws-sdk/lib-dynamodb'
import * as addRecipients from './add-recipients.ts'
import { startProvider } from './provider.ts'
import * as startCampaign from './start-campaign.ts'

const count = Number(process.argv[2] ?? 10_000)
if (!Number.isInteger(count) || count < 1) throw new Error('Name the number of recipients: npm run dev -- 500')

const client = DynamoDBDocument.from(new DynamoDBClient())
const provider = await startProvider({
  port: Number(new URL(process.env.PROVIDER_URL ?? 'http://127.0.0.1:4025').port),
})

async function countSent() {
  const query = {
    TableName: process.env.CAMPAIGNS_TABLE,
    KeyConditionExpression: 'pk = :pk',
    ExpressionAttributeValues: { ':pk': 'mails/spring' },
  }
  let sent = 0
  for await (const { Items = [] } of paginateQuery({ client }, query))
    sent += Items.filter(({ state }) => state === 'sent').length
  return sent
}

await addRecipients.handler({ campaignId: 'spring', count })
await startCampaign.handler({ campaignId: 'spring', subject: 'New teas' })
const started = Date.now()
for (let sent = 0; sent < count;) {
  await setTimeout(5000)
  sent = await countSent()
  const { calls, refused, hung } = provider.counts
  const seconds = Math.round((Date.now() - started) / 1000)
  console.log(
    `${sent} of ${count} sent in ${seconds} s. The provider: ${calls} calls, ${refused} refused, ${hung} hung`,
  )
}
console.log(`Done: ${provider.recipients().length} mails to ${new Set(provider.recipients()).size} recipients`)
provider.stop()
