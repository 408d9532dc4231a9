import { createOutbox } from 'dynamodb-outbox'

const outbox = createOutbox()

/** EventBridge Scheduler invokes this at least once for each scheduled time. The key turns that into one event. */
export async function handler({ type, time }: { type: string; time: string }): Promise<void> {
  if (Number.isNaN(Date.parse(time))) throw new Error('Pass the scheduled `time`, such as 2027-03-01T05:00:00Z')
  const scheduledAt = new Date(time).toISOString()
  await outbox.transact({ events: [{ source: 'cron', type, key: `${type}/${scheduledAt}`, data: { scheduledAt } }] })
}
