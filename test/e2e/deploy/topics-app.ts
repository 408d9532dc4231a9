import { App, CfnOutput, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { FilterOrPolicy, SubscriptionFilter, Topic } from 'aws-cdk-lib/aws-sns'
import { SqsSubscription } from 'aws-cdk-lib/aws-sns-subscriptions'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { OutboxConsumer, SnsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { createFunction } from '../../../examples/shop/create-function.ts'

/** A standard topic with six filtered queues, and a FIFO topic with one of this package's consumers. */
const stack = new Stack(new App(), 'OutboxTopics')
const removalPolicy = RemovalPolicy.DESTROY
const outbox = new TransactionalOutbox(stack, 'Outbox', {
  memorySize: 512,
  removalPolicy,
  alarms: false,
  dashboard: false,
})

const tasks = new Topic(stack, 'Tasks')
const only = (value: string) => SubscriptionFilter.stringFilter({ allowlist: [value] })
const FILTERS = {
  String: { filterPolicy: { tenant_id: only('blue') } },
  Number: { filterPolicy: { priority: SubscriptionFilter.numericFilter({ greaterThan: 3 }) } },
  Body: { filterPolicyWithMessageBody: { state: FilterOrPolicy.filter(only('open')) } },
}
for (const [name, filter] of Object.entries(FILTERS))
  for (const delivery of ['Raw', 'Wrapped']) {
    const queue = new Queue(stack, `${name}${delivery}Queue`)
    tasks.addSubscription(new SqsSubscription(queue, { ...filter, rawMessageDelivery: delivery === 'Raw' }))
    new CfnOutput(stack, name + delivery, { value: queue.queueUrl })
  }
outbox.addRoute({
  source: 'tasks',
  to: new SnsDestination(tasks, {
    body: 'data',
    subject: 'headers.title',
    attributes: {
      event: 'type',
      tenant_id: 'data.tenant.id',
      priority: { field: 'headers.priority', dataType: 'Number', optional: true },
    },
  }),
})

const steps = new Topic(stack, 'Steps', { fifo: true })
const table = new TableV2(stack, 'Seen', { partitionKey: { name: 'id', type: AttributeType.STRING }, removalPolicy })
const handler = createFunction(stack, 'Note', {
  file: `${import.meta.dirname}/topics-function.ts`,
  description: 'Lists the steps of each group in the order of their arrival',
  environment: { TABLE: table.tableName },
})
table.grantWriteData(handler)
const consumer = new OutboxConsumer(stack, 'Notes', { handler, consumerName: 'notes', removalPolicy, alarms: false })
steps.addSubscription(new SqsSubscription(consumer.queue, { rawMessageDelivery: true }))
outbox.addRoute({ source: 'steps', to: new SnsDestination(steps) })

new CfnOutput(stack, 'TopicArn', { value: tasks.topicArn })
new CfnOutput(stack, 'OutboxTable', { value: outbox.table.tableName })
new CfnOutput(stack, 'SeenTable', { value: table.tableName })
