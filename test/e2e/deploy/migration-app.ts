import { join } from 'node:path'
import { App, CfnOutput, Duration, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { AttributeType, TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import { Code, Function as LambdaFunction, Runtime } from 'aws-cdk-lib/aws-lambda'
import { SqsEventSource } from 'aws-cdk-lib/aws-lambda-event-sources'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { build } from 'esbuild'
import { SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { readBlocks } from '../../support/project/pages.ts'

/** An app with the producer of the migration guide, before or after its change, as the context `time` says. */
const app = new App()
const time: 'before' | 'after' = app.node.getContext('time')
const [printed] = await readBlocks('docs/start/adopting.md#1-replace-the-call', time)
if (printed?.kind !== 'file') throw new Error('The guide does not begin with the producer')
const code = join(app.outdir, time)
// The producer takes only named fields, and the test's orders also have `items`.
const contents = printed.text
  .replace("'orders'", 'process.env.TABLE')
  .replaceAll('{ orderId, customerId }', '{ orderId, customerId, items }')
await build({
  stdin: { contents, loader: 'ts', resolveDir: import.meta.dirname },
  outfile: join(code, 'index.js'),
  bundle: true,
  platform: 'node',
})

/** It knows nothing of this package, and appends each body to one item. */
const CONSUMER = `const dynamo = new (require('@aws-sdk/client-dynamodb').DynamoDB)()
exports.handler = ({ Records }) => dynamo.updateItem({
  TableName: process.env.TABLE,
  Key: { orderId: { S: 'received' } },
  UpdateExpression: 'SET bodies = list_append(if_not_exists(bodies, :none), :more)',
  ExpressionAttributeValues: { ':none': { L: [] }, ':more': { L: Records.map(({ body }) => ({ S: body })) } },
})`

const removalPolicy = RemovalPolicy.DESTROY
const stack = new Stack(app, 'Migrated')
const table = new TableV2(stack, 'Orders', {
  partitionKey: { name: 'orderId', type: AttributeType.STRING },
  removalPolicy,
})
const queue = new Queue(stack, 'Queue', { fifo: true })
const settings = {
  runtime: Runtime.NODEJS_26_X,
  timeout: Duration.seconds(30),
  environment: { TABLE: table.tableName },
}
const producer = new LambdaFunction(stack, 'Producer', {
  ...settings,
  handler: 'index.placeOrder',
  code: Code.fromAsset(code),
})
const consumer = new LambdaFunction(stack, 'Consumer', {
  ...settings,
  handler: 'index.handler',
  code: Code.fromInline(CONSUMER),
})
consumer.addEventSource(new SqsEventSource(queue))
table.grantWriteData(producer)
table.grantWriteData(consumer)
if (time === 'before') {
  producer.addEnvironment('QUEUE_URL', queue.queueUrl)
  queue.grantSendMessages(producer)
} else {
  const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512, removalPolicy })
  outbox.addProducer(producer)
  outbox.addRoute({ type: 'order.placed', to: new SqsDestination(queue, { body: 'data' }) })
}
new CfnOutput(stack, 'TableName', { value: table.tableName })
new CfnOutput(stack, 'FunctionName', { value: producer.functionName })
