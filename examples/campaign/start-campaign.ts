import { createOutbox } from 'dynamodb-outbox'
import { CampaignStarted } from './events.ts'

const outbox = createOutbox()

export async function handler({ campaignId, subject }: { campaignId: string; subject: string }) {
  await outbox.transact({
    writes: [{ Put: { TableName: process.env.CAMPAIGNS_TABLE, Item: { pk: 'campaigns', sk: campaignId } } }],
    events: [CampaignStarted.create({ source: 'campaigns', key: campaignId, data: { campaignId, subject } })],
  })
}
