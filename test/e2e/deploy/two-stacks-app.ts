import { App, CfnOutput, NestedStack, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { OutboxConsumer, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { createFunction } from '../../../examples/shop/create-function.ts'

/** One app, deployed twice: an outbox in a nested stack, and its consumer in a stack of another team. */
const removalPolicy = RemovalPolicy.DESTROY
const app = new App()
for (const name of ['Blue', 'Green']) {
  const shipping = new Stack(app, `${name}Shipping`)
  const handler = createFunction(shipping, 'Ship', {
    file: `${import.meta.dirname}/two-stacks-function.ts`,
    description: 'Ships only what is sent again',
    environment: {},
  })
  const consumer = new OutboxConsumer(shipping, 'Shipping', { handler, consumerName: 'shipping', removalPolicy })
  const shop = new Stack(app, `${name}Shop`)
  const outbox = new TransactionalOutbox(new NestedStack(shop, 'Events'), 'Outbox', {
    routes: [{ to: new SqsDestination(consumer.queue, { name: 'shipping' }) }],
    removalPolicy,
  })
  new CfnOutput(shop, 'OutboxTable', { value: outbox.table.tableName })
}
