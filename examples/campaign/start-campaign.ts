import { createOutbox } from 'dynamodb-outbox'
import { CampaignStarted } from './events.ts'

const outbox = createOutbox()

export async function handler({ campaignId, subject }: { campaignId: string; subject: string }) {
  const Item = { pk: 'campaigns', sk: campaignId }
  await outbox.transact({
    writes: [
      { Put: { TableName: process.env.CAMPAIGNS_TABLE, Item, ConditionExpression: 'attribute_not_exists(pk)' } },
    ],
    events: [CampaignStarted.create({ key: campaignId, data: { campaignId, subject } })],
  })
}
