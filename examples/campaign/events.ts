import { defineEvent } from 'dynamodb-outbox'
import * as z from 'zod'

const campaign = z.object({ campaignId: z.string(), subject: z.string() })

export const CampaignStarted = defineEvent({ type: 'campaign.started', schema: campaign, source: 'campaigns' })
export const MailRequested = defineEvent({
  type: 'mail.requested',
  schema: campaign.extend({ recipientId: z.string(), to: z.string() }),
  source: 'mail',
})
