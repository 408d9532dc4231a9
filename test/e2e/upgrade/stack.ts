import { NestedStack, Stack } from 'aws-cdk-lib'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { load, type Release } from '../../support/project/released.ts'

/** An outbox with three kinds of consumers, from the constructs of a version. */
export async function stackOf(version: Release | 'main', context: Record<string, unknown> = {}) {
  const { TransactionalOutbox, OutboxConsumer } = await load(version, 'cdk/index.ts')
  const stack = new Stack(createApp({ context }), 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox')
  outbox.addConsumer('Orders', { handler: someFunction(stack, 'Orders'), emitsEvents: true })
  outbox.addConsumer('Nested', { handler: someFunction(new NestedStack(stack, 'Inner')) })
  new OutboxConsumer(stack, 'Alone', { handler: someFunction(stack, 'Mail'), fifo: false })
  return stack
}

/** The CloudFormation template for use without CDK. */
export async function templateStackOf(version: Release | 'main'): Promise<Stack> {
  const file = version === '0.1.0-second-build' ? 'cdk/template-stack.ts' : 'cdk/template/template-stack.ts'
  return new (await load(version, file)).TemplateStack(createApp(), 'Outbox')
}
