import { Names, Resource, Stack } from 'aws-cdk-lib'
import { Policy, PolicyStatement } from 'aws-cdk-lib/aws-iam'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { CfnQueue, IQueue } from 'aws-cdk-lib/aws-sqs'
import { invalidSetting } from '../../src/base/options.ts'
import { ACTIONS, allow, grantSend } from '../grants.ts'
import { isWithin, usesStackOf } from '../stacks.ts'
import { type DestinationProps, ResourceDestination } from './routes.ts'

type SqsDestinationProps = DestinationProps & {
  /**
   * What to send as the message body. `event` sends the whole event as CloudEvents JSON. `data` sends only the payload,
   * as JSON, or unchanged if it is a string. Use `data` for a queue whose consumer does not use this package. The rest
   * of the event is then in the message attribute `outbox-event`.
   * @default - event
   */
  readonly body?: 'event' | 'data'
}

const OPTIONS = { name: true, body: true } satisfies Record<keyof SqsDestinationProps, true>

/**
 * Sends events to an SQS queue. A FIFO queue delivers each group's events in order, but a busy group can delay other
 * groups. A standard queue has no such delay, and does not keep the order.
 *
 * @example
 * import type { IQueue } from 'aws-cdk-lib/aws-sqs'
 * import { SqsDestination, type TransactionalOutbox } from 'dynamodb-outbox/cdk'
 *
 * declare const outbox: TransactionalOutbox
 * declare const queue: IQueue
 * outbox.addRoute({ source: 'shop', to: new SqsDestination(queue) })
 */
export class SqsDestination extends ResourceDestination<IQueue> {
  private readonly sendsOnlyData: boolean

  constructor(queue: IQueue, props?: SqsDestinationProps)
  /** @deprecated In a subclass, call `super(queue, { name })` without the `allowed` parameter. */
  constructor(queue: IQueue, props?: DestinationProps, allowed?: Readonly<Record<string, true>>)
  constructor(queue: IQueue, props: SqsDestinationProps = {}, allowed?: Readonly<Record<string, true>>) {
    super(queue, props, allowed ?? OPTIONS)
    // A subclass that lists its own props may have a `body` with another meaning.
    const { body = 'event' } = allowed === undefined ? props : {}
    if (body !== 'event' && body !== 'data') throw invalidSetting('SqsDestination: body', 'must be "event" or "data"')
    this.sendsOnlyData = body === 'data'
  }

  protected connect(queue: IQueue, sender: IFunction): { kind: string; queueUrl: string } {
    const format = this.sendsOnlyData && { body: 'data' }
    if (mustReferenceByName(queue, sender)) return { kind: 'sqs', queueUrl: connectByName(queue, sender), ...format }
    grantSend(queue, sender)
    return { kind: 'sqs', queueUrl: queue.queueUrl, ...format }
  }
}

/**
 * Returns true if the sender must address the queue by its physical name. The queue's stack then already depends on the
 * sender's stack, so a CloudFormation reference would be circular.
 */
function mustReferenceByName(queue: IQueue, sender: IFunction): boolean {
  if (!Resource.isOwnedResource(queue) || !usesStackOf(queue, sender)) return false
  // A nested stack and its parent can reference each other through parameters and outputs, so in that case the queue
  // does not need a fixed name.
  const there = Stack.of(queue)
  const here = Stack.of(sender)
  return fixedName(queue) !== undefined || !(isWithin(there, here) || isWithin(here, there))
}

function fixedName(queue: IQueue): string | undefined {
  const name: unknown = Stack.of(queue).resolve((queue.node.defaultChild as CfnQueue).queueName)
  return typeof name === 'string' ? name : undefined
}

/**
 * Grants `sender` permission to send to the queue, and returns the queue URL. The ARN and URL are built from the
 * queue's fixed name to avoid a cross-stack reference.
 */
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

/**
 * Lets the sender (the relay or sweeper function) use the queue's KMS key, normally with `key.grant`.
 *
 * If the key's stack already depends on the sender's stack, `key.grant` would add a circular reference to the key's
 * ARN. Unlike a queue's ARN, that ARN cannot be built from a name. So this creates the IAM policy in the queue's stack
 * instead, and attaches it to the sender's role.
 */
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
  // Set an explicit policy name. The CDK's default is unique only within one stack, but several stacks attach policies
  // to this role.
  const policyName = Names.uniqueResourceName(queue, { maxLength: 100 }) + sender.node.addr.slice(-8)
  sender.role?.attachInlinePolicy(new Policy(queue, id, { policyName, statements }))
}
