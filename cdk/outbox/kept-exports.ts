import { Aspects, CfnResource, type IResource, Reference, Resource, Stack, Stage, Tokenization } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { IRole } from 'aws-cdk-lib/aws-iam'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import type { ITopic } from 'aws-cdk-lib/aws-sns'
import type { Construct, IConstruct } from 'constructs'
import { topLevelStack } from '../stacks.ts'

/** The outbox's resources that a consumer in another stack may reference. */
type SharedResources = {
  readonly table: ITable
  readonly topic: ITopic | undefined
  readonly key: IKey | undefined
  /** The execution role of the verifier, if there is one. */
  readonly role: IRole | undefined
}

const REFERENCES = '@aws-cdk/core:defaultCrossStackReferences'

/**
 * Exports the outbox's table, topic, key and role for the app's other stacks, even while none of them imports these
 * values.
 *
 * Otherwise removing the last consumer in another stack would fail. The CDK would drop the unused export, and deploy
 * the outbox's stack first. CloudFormation would refuse, because the deployed consumer's stack still imports it.
 *
 * Does nothing if the app uses the CDK's weak cross-stack references, which need no exports.
 */
export function keepExports(outbox: Construct, { table, topic, key, role }: SharedResources): void {
  const stack = topLevelStack(Stack.of(outbox))
  if (['weak', 'both'].includes(stack.node.tryGetContext(REFERENCES))) return

  const isHere = (resource: IResource | undefined): boolean =>
    resource !== undefined && Resource.isOwnedResource(resource) && topLevelStack(Stack.of(resource)) === stack
  const isNeighbor = (other: IConstruct): boolean =>
    Stack.isStack(other) &&
    topLevelStack(other) !== stack &&
    other.environment === stack.environment &&
    Stage.of(other) === Stage.of(stack)

  const values = [
    ...(isHere(table) ? [table.tableName, table.tableArn] : []),
    ...(topic && isHere(topic) ? [topic.topicArn] : []),
    ...(key && isHere(key) ? [key.keyArn] : []),
    ...(role && isHere(role) ? [role.roleName] : []),
  ]

  // `exportValue` needs a plain resource reference. Extract the references from each value, because the ARN of a KMS
  // alias is a string with a reference embedded in it.
  for (const reference of values.flatMap((value) => Tokenization.reverseString(value).tokens)) {
    if (!Reference.isReference(reference) || !CfnResource.isCfnResource(reference.target)) continue
    const resource = reference.target
    // Use an aspect to defer the export until synthesis, when all stacks, logical ids and conditions are known.
    Aspects.of(resource).add({
      visit: (): void => {
        if (!isConditional(resource) && Stage.of(stack)?.node.findAll().some(isNeighbor)) stack.exportValue(reference)
      },
    })
  }
}

/**
 * Returns true if the resource, or a nested stack that contains it, has a CloudFormation condition. Such a resource
 * must not be exported, because the output would fail if the resource is not created.
 */
function isConditional({ cfnOptions, stack: { nestedStackResource } }: CfnResource): boolean {
  return cfnOptions.condition !== undefined || (nestedStackResource !== undefined && isConditional(nestedStackResource))
}
