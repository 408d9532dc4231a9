import assert from 'node:assert/strict'
import { DynamoDBClient, ScanCommand } from '@aws-sdk/client-dynamodb'
import { InvokeCommand, LambdaClient } from '@aws-sdk/client-lambda'
import { startProvider } from '../../../examples/campaign/provider.ts'
import { TIME_LIMITS } from '../deploy/clients.ts'
import { eventually, typeUntil } from '../deploy/shell.ts'
import { resourcesOf } from './resources-of.ts'

/** Two pages. */
const COUNT = 45

/** Goes on with the example after its `cdk deploy`: pages, rate limit and time limit, with the synthesized roles. Then `dev`. */
export async function tryCampaign(folder: string): Promise<void> {
  const started = performance.now()
  const nameOf = await resourcesOf('CampaignExample')
  const invoke = async (id: string, input: object): Promise<void> => {
    const Payload = JSON.stringify({ campaignId: 'spring', ...input })
    const answer = await new LambdaClient(TIME_LIMITS).send(new InvokeCommand({ FunctionName: nameOf(id), Payload }))
    assert.equal(answer.FunctionError, undefined, answer.Payload?.transformToString())
  }
  const provider = await startProvider({
    port: Number(new URL(process.env['PROVIDER_URL'] ?? '').port),
    hangsEvery: 25,
  })
  try {
    await invoke('AddRecipients', { count: COUNT })
    await invoke('StartCampaign', { subject: 'New teas' })
    await eventually('all mails to be sent', async () => {
      const { Items = [] } = await new DynamoDBClient(TIME_LIMITS).send(
        new ScanCommand({ TableName: nameOf('Campaigns') }),
      )
      assert.equal(Items.filter(({ state }) => state?.S === 'sent').length, COUNT)
    })
    const recipients = provider.recipients()
    assert.deepEqual([recipients.length, new Set(recipients).size], [COUNT, COUNT])
    assert.equal(provider.counts.hung, 1)
  } finally {
    provider.stop()
  }
  await typeUntil(`npm run dev -- ${COUNT}`, new RegExp(`Done: ${COUNT} mails to ${COUNT} recipients`), folder)
  const seconds = Math.round((performance.now() - started) / 1000)
  console.log(
    `campaign: ${COUNT} recipients got one mail each, although a call hung, and under \`dev\` too, ${seconds} s`,
  )
}
