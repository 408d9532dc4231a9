import { Names, Resource, Stack } from 'aws-cdk-lib'
import { Policy, PolicyStatement } from 'aws-cdk-lib/aws-iam'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { CfnQueue, IQueue } from 'aws-cdk-lib/aws-sqs'
import { invalidSetting } from '../../src/base/options.ts'
import { ACTIONS, allow, grantSend } from '../grants.ts'
import { isWithin, usesStackOf } from '../stacks.ts'
import { type DestinationProps, ResourceDestination } from './routes.ts'

/**
 * Sends events to a queue. A FIFO queue keeps the order of groups. In a standard queue, a busy group does not delay
 * the others.
 */
export class SqsDestination extends ResourceDestination<IQueue> {
  constructor(queue: IQueue, props?: DestinationProps)
  /** @deprecated In a subclass, pass on only `name`, and leave out `allowed`. */
  constructor(queue: IQueue, props?: DestinationProps, allowed?: Readonly<Record<string, true>>)
  constructor(queue: IQueue, props?: DestinationProps, allowed?: Readonly<Record<string, true>>) {
    super(queue, props, allowed)
  }

  protected connect(queue: IQueue, sender: IFunction) {
    if (mustReferenceByName(queue, sender)) return { kind: 'sqs', queueUrl: connectByName(queue, sender) }
    grantSend(queue, sender)
    return { kind: 'sqs', queueUrl: queue.queueUrl }
  }
}

/** Whether the sender must not refer to the queue, because the queue's stack refers to that of the sender. */
function mustReferenceByName(queue: IQueue, sender: IFunction): boolean {
  if (!Resource.isOwnedResource(queue) || !usesStackOf(queue, sender)) return false
  // A nested stack and its parent can refer to each other, with parameters and outputs. So they need no name.
  const [there, here] = [Stack.of(queue), Stack.of(sender)]
  return fixedName(queue) !== undefined || !(isWithin(there, here) || isWithin(here, there))
}

function fixedName(queue: IQueue): string | undefined {
  const name: unknown = Stack.of(queue).resolve((queue.node.defaultChild as CfnQueue).queueName)
  return typeof name === 'string' ? name : undefined
}

/** Grants sending to a queue without referring to its stack. Returns its URL. */
function connectByName(queue: IQueue, sender: IFunction): string {
  const name = fixedName(queue)
  if (name === undefined)
    throw invalidSetting(
      queue.node.path,
      'needs a fixed name, because its stack uses the outbox too. Create the consumer with outbox.addConsumer, or set queueName. Both replace a queue that is already deployed: see "Renames and moves" in docs/reference/deployment.md',
    )
  const stack = Stack.of(sender)
  allow(sender, ACTIONS.send, stack.formatArn({ service: 'sqs', resource: name }))
  grantKey(queue, sender)
  return `https://sqs.${stack.region}.${stack.urlSuffix}/${stack.account}/${name}`
}

/** A key has no fixed name. If it is in the queue's stack, that stack adds the permission to the sender's role. */
function grantKey(queue: IQueue, sender: IFunction): void {
  const key = queue.encryptionMasterKey
  if (key === undefined) return
  if (!usesStackOf(key, sender)) {
    key.grant(sender, ...ACTIONS.sendKey)
    return
  }
  const id = `Key${Names.uniqueId(sender)}`
  if (queue.node.tryFindChild(id) !== undefined) return
  const statements = [new PolicyStatement({ actions: [...ACTIONS.sendKey], resources: [key.keyArn] })]
  // The default name is unique only within one stack, but the role gets policies from several.
  const policyName = Names.uniqueResourceName(queue, { maxLength: 100 }) + sender.node.addr.slice(-8)
  sender.role?.attachInlinePolicy(new Policy(queue, id, { policyName, statements }))
}
