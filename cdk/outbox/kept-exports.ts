import { Aspects, CfnResource, type IResource, Reference, Resource, Stack, Stage, Tokenization } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { IRole } from 'aws-cdk-lib/aws-iam'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import type { ITopic } from 'aws-cdk-lib/aws-sns'
import type { Construct, IConstruct } from 'constructs'
import { deployedStack } from '../stacks.ts'

/** What `addConsumer` lets another stack refer to. */
type Shared = {
  readonly table: ITable
  readonly topic: ITopic | undefined
  readonly key: IKey | undefined
  /** That of the verifier. */
  readonly role: IRole | undefined
}

const REFERENCES = '@aws-cdk/core:defaultCrossStackReferences'

/**
 * Exports what a consumer in another stack uses, whether or not there is one. The CDK would drop these exports together
 * with the last such consumer. CloudFormation refuses that, because the consumer's stack is updated later and still
 * imports them. Weak references use no exports.
 */
export function keepExports(outbox: Construct, { table, topic, key, role }: Shared): void {
  const stack = deployedStack(Stack.of(outbox))
  if (['weak', 'both'].includes(stack.node.tryGetContext(REFERENCES))) return
  const isHere = (resource: IResource | undefined): boolean =>
    resource !== undefined && Resource.isOwnedResource(resource) && deployedStack(Stack.of(resource)) === stack
  const isNeighbor = (other: IConstruct): boolean =>
    Stack.isStack(other) &&
    deployedStack(other) !== stack &&
    other.environment === stack.environment &&
    Stage.of(other) === Stage.of(stack)
  const values = [
    ...(isHere(table) ? [table.tableName, table.tableArn] : []),
    ...(topic && isHere(topic) ? [topic.topicArn] : []),
    ...(key && isHere(key) ? [key.keyArn] : []),
    ...(role && isHere(role) ? [role.roleName] : []),
  ]
  // Only references can be exported. The ARN of a key's alias is a text that contains one.
  for (const reference of values.flatMap((value) => Tokenization.reverseString(value).tokens)) {
    if (!Reference.isReference(reference) || !CfnResource.isCfnResource(reference.target)) continue
    const resource = reference.target
    // Only at synthesis are all stacks, logical ids and conditions known.
    Aspects.of(resource).add({
      visit: (): void => {
        if (!isConditional(resource) && Stage.of(stack)?.node.findAll().some(isNeighbor)) stack.exportValue(reference)
      },
    })
  }
}

/** CloudFormation refuses an output of a resource that it does not create. */
function isConditional({ cfnOptions, stack: { nestedStackResource } }: CfnResource): boolean {
  return cfnOptions.condition !== undefined || (nestedStackResource !== undefined && isConditional(nestedStackResource))
}
