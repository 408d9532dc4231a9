import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PublishCommand, SNSClient } from '@aws-sdk/client-sns'
import { DeleteMessageCommand, ReceiveMessageCommand, SQSClient } from '@aws-sdk/client-sqs'
import { GetCommand } from '@aws-sdk/lib-dynamodb'
import { createOutbox } from '../../../src/index.ts'
import { upTo } from '../../support/up-to.ts'
import { TIME_LIMITS } from './clients.ts'
import { dynamo } from './sample.ts'
import { eventually, type } from './shell.ts'
import { removeStack } from './things.ts'

const TASKS = upTo(7, 0).map((n) => ({
  data: { n, tenant: { id: n % 2 === 0 ? 'blue' : 'green' }, state: n < 3 ? 'open' : 'done', text: 'thé "vert" 😀' },
  headers: n === 6 ? undefined : { title: `Task ${n}`, priority: String(n) },
}))
/** The tasks that pass each filter. */
const PASSING = { String: [0, 2, 4, 6], Number: [4, 5, 7], Body: [0, 1, 2] }
const GROUPS = ['a', 'b', 'c']
const STEPS = upTo(10)

type Outputs = Readonly<Record<string, string>>

/** Sends the same tasks with `Publish`, and then with `transact`. The subscribers stay as they are. */
export async function moveToTopics(folder: string): Promise<string> {
  const file = join(folder, 'topics.json')
  const flags = `--output ${join(folder, 'topics.out')} --require-approval never --outputs-file ${file}`
  await type(`npx cdk deploy --app "node test/e2e/deploy/topics-app.ts" ${flags}`)
  const outputs: Outputs = JSON.parse(await readFile(file, 'utf8')).OutboxTopics
  const outbox = createOutbox({ documentClient: dynamo, tableName: outputs['OutboxTable'] ?? '' })

  await publishTasks(outputs['TopicArn'])
  const before = await readSubscribers(outputs)
  for (const { data, headers = {} } of TASKS)
    await outbox.transact({ events: [{ source: 'tasks', type: 'task.changed', data, headers }] })
  assert.deepEqual(await readSubscribers(outputs), before)

  for (const data of STEPS)
    await outbox.transact({ events: GROUPS.map((group) => ({ source: 'steps', type: 'step.taken', group, data })) })
  for (const id of GROUPS)
    await eventually(`the steps of group ${id}`, async () => {
      const { Item } = await dynamo.send(new GetCommand({ TableName: outputs['SeenTable'], Key: { id } }))
      assert.deepEqual(Item?.['steps'], STEPS)
    })
  await removeStack('OutboxTopics')
  return `${before.flat().length} messages in ${before.length} queues, and ${GROUPS.length} groups of ${STEPS.length} in order`
}

async function publishTasks(TopicArn: string | undefined): Promise<void> {
  const sns = new SNSClient(TIME_LIMITS)
  for (const { data, headers } of TASKS) {
    const MessageAttributes = {
      event: { DataType: 'String', StringValue: 'task.changed' },
      tenant_id: { DataType: 'String', StringValue: data.tenant.id },
      ...(headers && { priority: { DataType: 'Number', StringValue: headers.priority } }),
    }
    const Message = JSON.stringify(data)
    await sns.send(new PublishCommand({ TopicArn, Message, Subject: headers?.title, MessageAttributes }))
  }
}

function readSubscribers(outputs: Outputs): Promise<readonly (readonly unknown[])[]> {
  const reads = Object.entries(PASSING).flatMap(([filter, tasks]) =>
    ['Raw', 'Wrapped'].map((delivery) => takeTasks(outputs[filter + delivery], delivery === 'Raw', tasks)),
  )
  return Promise.all(reads)
}

/** Empties a queue, which must have exactly these tasks. Returns what its subscriber sees of each. */
async function takeTasks(QueueUrl: string | undefined, isRaw: boolean, tasks: number[]): Promise<readonly unknown[]> {
  const sqs = new SQSClient(TIME_LIMITS)
  const taken = new Map<number, object>()
  await eventually(`the tasks in ${QueueUrl}`, async () => {
    const { Messages = [] } = await sqs.send(
      new ReceiveMessageCommand({ QueueUrl, MaxNumberOfMessages: 10, MessageAttributeNames: ['All'] }),
    )
    for (const { Body = '', ReceiptHandle, ...raw } of Messages) {
      const { Message, Subject, MessageAttributes } = isRaw ? { ...raw, Message: Body } : JSON.parse(Body)
      assert(MessageAttributes.tenant_id)
      taken.set(JSON.parse(Message).n, { Message, Subject, MessageAttributes })
      await sqs.send(new DeleteMessageCommand({ QueueUrl, ReceiptHandle }))
    }
    assert.deepEqual(new Set(taken.keys()), new Set(tasks))
  })
  return tasks.map((n) => taken.get(n))
}
