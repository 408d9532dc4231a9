import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { GetQueueAttributesCommand, SQSClient } from '@aws-sdk/client-sqs'
import { ScanCommand } from '@aws-sdk/lib-dynamodb'
import { createOutbox } from '../../../src/index.ts'
import { TIME_LIMITS } from './clients.ts'
import { dynamo } from './sample.ts'
import { eventually, type } from './shell.ts'

export const DENIAL_STACK = 'OutboxDenial'

/** IAM denies the relay one of two queues for a few seconds. The events must arrive before the sweeper may send them. */
export async function denyBriefly(folder: string): Promise<string> {
  const file = join(folder, 'denial.json')
  const app = `--app "node test/e2e/deploy/denial-app.ts" --output ${join(folder, 'denial.out')}`
  await type(`npx cdk deploy ${app} --require-approval never --outputs-file ${file}`)
  const { TableName, RoleName, DeniedArn, DeniedUrl, HealthyUrl } = JSON.parse(await readFile(file, 'utf8'))[
    DENIAL_STACK
  ]
  const sqs = new SQSClient(TIME_LIMITS)
  const outbox = createOutbox({ documentClient: dynamo, tableName: TableName })
  const event = { source: 'shop', type: 'order.placed', data: {} }
  const writeTwo = () => outbox.transact({ events: [event, { ...event, group: 'g' }] })
  const untilQueued = (QueueUrl: string, count: number): Promise<unknown> =>
    eventually(`${count} messages`, async () => {
      const { Attributes } = await sqs.send(new GetQueueAttributesCommand({ QueueUrl, AttributeNames: ['All'] }))
      assert.equal(Number(Attributes?.ApproximateNumberOfMessages), count)
    })
  const iam = (command: string): Promise<string> =>
    type(`aws iam ${command} --role-name ${RoleName} --policy-name denial --endpoint-url "$AWS_ENDPOINT_URL"`)

  await writeTwo()
  await untilQueued(DeniedUrl, 2)
  const Statement = [{ Effect: 'Deny', Action: 'sqs:SendMessage', Resource: DeniedArn }]
  await iam(`put-role-policy --policy-document '${JSON.stringify({ Version: '2012-10-17', Statement })}'`)
  const begun = Date.now()
  await writeTwo()
  await writeTwo()
  let due = 0
  await eventually('four rows that only the healthy queue has accepted', async () => {
    const { Items = [] } = await dynamo.send(new ScanCommand({ TableName }))
    const left = Items.filter((row) => row['accepted'] !== undefined && row['shard'] !== undefined)
    assert.equal(left.length, 4)
    due = Math.min(...left.map((row) => Number(row['due'])))
  })
  await iam('delete-role-policy')
  const ended = Date.now()
  await writeTwo()
  await untilQueued(DeniedUrl, 8)
  const arrived = Date.now()
  await untilQueued(HealthyUrl, 8)
  assert(arrived < due, 'The events have waited for the sweeper')
  const seconds = (time: number): string => ((time - begun) / 1000).toFixed(1)
  return `denied for ${seconds(ended)} s, and all events had arrived after ${seconds(arrived)} s`
}
