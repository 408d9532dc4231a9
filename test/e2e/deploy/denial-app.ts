import { App, CfnOutput, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'

/** An outbox that sends every event to two standard queues, which would show any duplicate. */
const stack = new Stack(new App(), 'OutboxDenial')
const outbox = new TransactionalOutbox(stack, 'Outbox', { memorySize: 512, removalPolicy: RemovalPolicy.DESTROY })
const denied = new Queue(stack, 'Denied')
const healthy = new Queue(stack, 'Healthy')
outbox.addRoute({ to: [new SqsDestination(denied), new SqsDestination(healthy)] })
const outputs = {
  TableName: outbox.table.tableName,
  RoleName: outbox.relay.role?.roleName ?? '',
  DeniedArn: denied.queueArn,
  DeniedUrl: denied.queueUrl,
  HealthyUrl: healthy.queueUrl,
}
for (const [name, value] of Object.entries(outputs)) new CfnOutput(stack, name, { value })
