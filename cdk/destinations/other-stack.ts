import { Aspects, type IResource, Names, Resource, Stack } from 'aws-cdk-lib'
import { Policy, PolicyStatement } from 'aws-cdk-lib/aws-iam'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { IConstruct } from 'constructs'
import { propertyOf } from '../../src/base/errors.ts'
import { invalidSetting } from '../../src/base/options.ts'
import { ACTIONS } from '../grants.ts'
import { isWithin, referencesStackOf, usesStackOf } from '../stacks.ts'

/*
 * Connects a queue or topic whose stack already depends on the outbox's stack. A CloudFormation reference to it would
 * be circular.
 */

const KINDS = {
  queue: {
    nameProp: 'queueName',
    importer: 'Queue.fromQueueArn',
    ifNew: 'create the consumer with outbox.addConsumer, or set queueName. Both replace a deployed queue',
  },
  topic: {
    nameProp: 'topicName',
    importer: 'Topic.fromTopicArn',
    ifNew: 'set topicName. That replaces a deployed topic, and ends its subscriptions',
  },
} as const

type Kind = keyof typeof KINDS

/**
 * Returns the physical name by which the sender must address the resource, or undefined if it can use a reference.
 * Throws `INVALID_SETTING` if it needs the name, but CloudFormation generates that.
 */
export function nameToAvoidCycle(kind: Kind, resource: IResource, sender: IFunction): string | undefined {
  if (!Resource.isOwnedResource(resource)) return undefined

  const there = Stack.of(resource)
  const here = Stack.of(sender)
  if (!usesStackOf(resource, sender)) {
    if (there !== here) explainLaterCycle(kind, resource, sender)
    return undefined
  }

  const name = fixedName(kind, resource)
  if (name !== undefined) return name
  // A nested stack and its parent can reference each other through parameters and outputs.
  if (isWithin(there, here) || isWithin(here, there)) return undefined
  throw invalidSetting(resource.node.path, describeCycle(kind))
}

function fixedName(kind: Kind, resource: IResource): string | undefined {
  const name: unknown = Stack.of(resource).resolve(propertyOf(resource.node.defaultChild, KINDS[kind].nameProp))
  return typeof name === 'string' ? name : undefined
}

/**
 * A producer that is added after the route can still close the cycle. The CDK's error for that names no cure, and comes
 * before validations run. So this uses an aspect.
 */
function explainLaterCycle(kind: Kind, resource: IResource, sender: IFunction): void {
  const visit = (node: IConstruct): void => {
    if (node !== sender || !referencesStackOf(resource, sender)) return
    throw invalidSetting(
      resource.node.path,
      fixedName(kind, resource) === undefined
        ? describeCycle(kind)
        : `is in a stack that uses the outbox too. Add its route after that stack's producers, so that the outbox can address the ${kind} by its name`,
    )
  }
  Aspects.of(sender).add({ visit })
}

function describeCycle(kind: Kind): string {
  const { importer, ifNew } = KINDS[kind]
  return (
    'has a generated name, and its stack uses the outbox too, so the two stacks would depend on each other. ' +
    `To keep a deployed ${kind}, import it by its literal ARN with ${importer}, and route to the import. Or create a new outbox in the stack of the ${kind}. ` +
    `For a new ${kind}, ${ifNew}. See "A queue or topic in another stack" in docs/guides/destinations.md`
  )
}

/**
 * Lets the sender (the relay or sweeper function) use the resource's KMS key, normally with `key.grant`.
 *
 * If the key's stack already depends on the sender's stack, `key.grant` would add a circular reference to the key's
 * ARN. Unlike a queue's ARN, that ARN cannot be built from a name. So this creates the IAM policy in the resource's
 * stack instead, and attaches it to the sender's role.
 */
export function grantKey(resource: IResource, key: IKey | undefined, sender: IFunction): void {
  if (key === undefined) return
  if (!usesStackOf(key, sender)) {
    key.grant(sender, ...ACTIONS.sendKey)
    return
  }

  const id = `Key${Names.uniqueId(sender)}`
  if (resource.node.tryFindChild(id) !== undefined) return

  const statements = [new PolicyStatement({ actions: [...ACTIONS.sendKey], resources: [key.keyArn] })]
  // Set an explicit policy name. The CDK's default is unique only within one stack, but several stacks attach policies
  // to this role.
  const policyName = Names.uniqueResourceName(resource, { maxLength: 100 }) + sender.node.addr.slice(-8)
  sender.role?.attachInlinePolicy(new Policy(resource, id, { policyName, statements }))
}
