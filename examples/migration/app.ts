import { App, Duration, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { EventBus } from 'aws-cdk-lib/aws-events'
import { Runtime } from 'aws-cdk-lib/aws-lambda'
import { NodejsFunction } from 'aws-cdk-lib/aws-lambda-nodejs'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { EventBridgeDestination, SnsDestination, SqsDestination, TransactionalOutbox } from 'dynamodb-outbox/cdk'
import { orders, tasks, users } from './routes.ts'

// The app had these resources before.
const stack = new Stack(new App(), 'MigrationExample')
const table = new TableV2(stack, 'App', { partitionKey: { name: 'pk', type: AttributeType.STRING } })
const queue = new Queue(stack, 'Orders', { fifo: true })
const topic = new Topic(stack, 'Tasks')
const bus = new EventBus(stack, 'Users')
const settings = {
  runtime: Runtime.NODEJS_26_X,
  memorySize: 512,
  timeout: Duration.seconds(30),
  environment: { APP_TABLE: table.tableName },
}
const producers = [
  new NodejsFunction(stack, 'PlaceOrder', { ...settings, entry: 'place-order.ts' }),
  new NodejsFunction(stack, 'CreateTask', { ...settings, entry: 'create-task.ts' }),
  new NodejsFunction(stack, 'AddUser', { ...settings, entry: 'add-user.ts' }),
]
for (const producer of producers) table.grantWriteData(producer)

// The migration adds the rest.
const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512 })
for (const producer of producers) outbox.addProducer(producer)
outbox.addRoute({ ...orders.filter, to: new SqsDestination(queue, orders.format) })
outbox.addRoute({ ...tasks.filter, to: new SnsDestination(topic, tasks.format) })
outbox.addRoute({ ...users.filter, to: new EventBridgeDestination(bus, users.format) })
