import { Resource, Stack } from 'aws-cdk-lib'
import { Construct } from 'constructs'
import { sha256 } from '../../src/event/event.ts'
import { invalidSetting } from '../../src/options.ts'
import { isElsewhere } from '../destinations/routes.ts'
import { deployedStack, noteUse } from '../stacks.ts'
import type { OutboxConsumerProps } from './outbox-consumer.ts'

const PARENT = 'OutboxConsumers'

/**
 * Says where `addConsumer` creates a consumer: in the outbox, or in the stack of its function if that is another one.
 * There the queue gets a fixed name, so that the outbox can send to it without referring to that stack.
 */
export function placeConsumer(
  outbox: Construct,
  id: string,
  { handler, queue, fifo = true }: OutboxConsumerProps,
): { readonly scope: Construct; readonly queueName?: string } {
  const stack = Stack.of(handler)
  if (isWithin(stack, Stack.of(outbox)) || !Resource.isOwnedResource(handler)) return { scope: outbox }
  if (isElsewhere(handler, Stack.of(outbox)))
    throw invalidSetting(
      `${outbox.node.path}/${id}: handler`,
      'is in another account or Region. Create an OutboxConsumer there, and add a route to its queue',
    )
  noteUse(handler, outbox)
  const scope = stack.node.tryFindChild(PARENT) ?? new Construct(stack, PARENT)
  if (queue !== undefined) return { scope }
  // A change of this name would replace the queue. SQS allows 80 characters.
  const name = `${deployedStack(stack).stackName}-${id}`
  const hash = sha256(`${stack.node.path}/${name}`).slice(0, 8)
  return { scope, queueName: `${name.replace(/[^\w-]/g, '-').slice(0, 66)}-${hash}${fifo ? '.fifo' : ''}` }
}

/** A nested stack can use what its parent creates. Moving such a consumer would replace its queues and its ledger. */
function isWithin(stack: Stack | undefined, parent: Stack): boolean {
  return stack !== undefined && (stack === parent || isWithin(stack.nestedStackParent, parent))
}
