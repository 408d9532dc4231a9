import assert from 'node:assert/strict'
import { after, test } from 'node:test'
import { PutItemCommand } from '@aws-sdk/client-dynamodb'
import { startLocalAws } from 'dynamodb-outbox/testing'
import { startProvider } from './provider.ts'

const aws = await startLocalAws({ tables: { campaigns: ['pk', 'sk'] }, alwaysRetry: true })
after(() => aws.stop())
Object.assign(process.env, aws.env)
const addRecipients = await import('./add-recipients.ts')
const { fanOut, send } = await import('./mail.ts')
const campaign = { campaignId: 'spring', subject: 'New teas' }

test('each recipient gets one item and one event, on five pages', async () => {
  await addRecipients.handler({ campaignId: 'spring', count: 100 })

  const { items, events } = await aws.runHandler(fanOut, { data: campaign })

  assert.equal(items.length, 100)
  assert.equal(events.length, 100)
  assert.equal(new Set(events.map(({ data }) => JSON.stringify(data))).size, 100)
})

test('an address that is listed twice gets two mails, and does not stop the campaign', async () => {
  for (const id of ['r0', 'r1']) {
    const Item = { pk: { S: 'recipients/fall' }, sk: { S: id }, email: { S: 'family@example.org' } }
    await aws.dynamo.send(new PutItemCommand({ TableName: 'campaigns', Item }))
  }

  const { events } = await aws.runHandler(fanOut, { data: { ...campaign, campaignId: 'fall' } })

  assert.equal(events.length, 2)
})

test('a retry sends no second mail', async (t) => {
  const provider = await startProvider()
  t.after(provider.stop)
  process.env.PROVIDER_URL = provider.url

  await aws.runHandler(send, { data: { ...campaign, recipientId: 'r0', to: 'customer@example.org' } })

  assert.deepEqual(provider.recipients(), ['customer@example.org'])
})

test('a call that hangs ends at the time limit', async (t) => {
  const provider = await startProvider({ hangsEvery: 1 })
  t.after(provider.stop)
  process.env.PROVIDER_URL = provider.url

  const data = { ...campaign, recipientId: 'r0', to: 'customer@example.org' }
  await assert.rejects(aws.runHandler(send, { data }, { hangsAfterMs: 200 }), { name: 'TimeoutError' })
})
