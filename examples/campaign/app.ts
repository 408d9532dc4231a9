import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { mail } from './mail.ts'

const { PROVIDER_URL } = process.env
if (!PROVIDER_URL) throw new Error('Set PROVIDER_URL to an address that takes the mails. See README.md.')

const stack = new Stack(new App(), 'CampaignExample')
const campaigns = new TableV2(stack, 'Campaigns', {
  partitionKey: { name: 'pk', type: AttributeType.STRING },
  sortKey: { name: 'sk', type: AttributeType.STRING },
})
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { CAMPAIGNS_TABLE: campaigns.tableName, PROVIDER_URL },
}
const addRecipients = new NodejsFunction(stack, 'AddRecipients', { ...settings, entry: 'add-recipients.ts' })
const startCampaign = new NodejsFunction(stack, 'StartCampaign', { ...settings, entry: 'start-campaign.ts' })
const send = new NodejsFunction(stack, 'Mail', { ...settings, entry: 'mail.ts' })
for (const writer of [addRecipients, startCampaign, send]) campaigns.grant(writer, 'dynamodb:PutItem')
campaigns.grant(send, 'dynamodb:Query')

const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
outbox.addProducer(startCampaign)
outbox.addConsumer('Mail', { handler: send, consumer: mail })
