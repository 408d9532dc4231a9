import { Annotations, Resource, Stack } from 'aws-cdk-lib'
import { Construct } from 'constructs'
import { invalidSetting } from '../../src/base/options.ts'
import { sha256 } from '../../src/event/event.ts'
import { isCrossEnvironment } from '../destinations/routes.ts'
import { isWithin, noteStackDependency, topLevelStack } from '../stacks.ts'
import type { OutboxConsumerProps } from './outbox-consumer.ts'

const PARENT = 'OutboxConsumers'

/**
 * Chooses the construct scope in which `addConsumer` creates a consumer. Normally that is the outbox construct. If the
 * Lambda function is in another stack, the consumer is created in that stack, and its queue gets a fixed name so that
 * the relay can send to it without a cross-stack reference.
 */
export function placeConsumer(
  outbox: Construct,
  id: string,
  { handler, queue, queueName, fifo = true }: OutboxConsumerProps,
): { readonly scope: Construct; readonly queueName?: string } {
  const stack = Stack.of(handler)
  // Create the consumer under the outbox construct if the function is imported, in the outbox's stack, or in a stack
  // nested in it. Do not change this rule: a new scope means new logical ids, so CloudFormation would replace the
  // deployed queues and ledger table.
  if (isWithin(stack, Stack.of(outbox)) || !Resource.isOwnedResource(handler)) return { scope: outbox }
  if (isCrossEnvironment(handler, Stack.of(outbox)))
    throw invalidSetting(
      `${outbox.node.path}/${id}: handler`,
      'is in another account or Region. Create an OutboxConsumer there, and add a route to its queue',
    )

  noteStackDependency(handler, outbox)
  const scope = stack.node.tryFindChild(PARENT) ?? new Construct(stack, PARENT)
  if (queue !== undefined || queueName !== undefined) return { scope }

  const root = topLevelStack(stack)
  // Do not change this naming scheme, because CloudFormation would replace deployed queues. The name is truncated to
  // SQS's limit of 80 characters.
  const nameAt = (stackPath: string): string => {
    const name = `${root.stackName}-${id}`
    const hash = sha256(`${stackPath}/${name}`).slice(0, 8)
    return `${name.replace(/[^\w-]/g, '-').slice(0, 66)}-${hash}${fifo ? '.fifo' : ''}`
  }

  const name = nameAt(stack.node.path)
  if (!isNamedAfterPath(root)) {
    const topId = root.node.path === root.node.id ? root.stackName : root.node.id
    const atTop = nameAt(topId + stack.node.path.slice(root.node.path.length))
    Annotations.of(scope).addWarningV2(
      'dynamodb-outbox:queue-name',
      `The stack ${root.stackName} keeps its name if you move or rename it in the app, but the queue of ${id} does not. Queued events would stay in a queue that nothing reads. Set queueName in addConsumer to the name of the deployed queue. It is '${name}' if the stack was deployed as ${root.node.path}, and '${atTop}' if it was deployed as ${topId}.`,
    )
  }

  return { scope, queueName: name }
}

/**
 * Returns true if the stack's name is derived from its construct path, so that moving it in the app creates a new
 * CloudFormation stack. Ignores the hash suffix that the CDK adds for a stack inside another construct.
 */
function isNamedAfterPath({ stackName, node }: Stack): boolean {
  const letters = (text: string): string => text.replace(/[^A-Za-z0-9]/g, '')
  return [stackName, stackName.replace(/[0-9A-F]{8}$/, '')].map(letters).includes(letters(node.path))
}
