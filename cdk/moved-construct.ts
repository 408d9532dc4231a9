import { Annotations, CfnResource, Stack } from 'aws-cdk-lib'
import type { Construct, IConstruct } from 'constructs'

/**
 * Warns at synthesis if the user has moved a construct, but has not pinned the logical id of its event source mapping.
 * We recognize a move by the pinned logical ids of the queue, table or function (`kept`).
 *
 * The deployment would fail: CloudFormation creates the new mapping before it deletes the old one, and Lambda rejects a
 * second mapping for the same source and function.
 */
export function warnIfMappingMoves(mapping: Construct, ...kept: readonly IConstruct[]): void {
  mapping.node.addValidation({
    validate: (): string[] => {
      if (kept.every(isRenamed) && !isRenamed(mapping))
        Annotations.of(mapping).addWarningV2(
          'dynamodb-outbox:moved-mapping',
          `The source of this event source mapping has a logical id that you have set, but the mapping does not. If you have moved the construct, Lambda refuses the deployment. Also call stack.renameLogicalId('${logicalIds(mapping)?.used}', '<its deployed id>'). See "Renames and moves" in docs/reference/deployment.md.`,
        )
      return []
    },
  })
}

function isRenamed(construct: IConstruct): boolean {
  const ids = logicalIds(construct)
  return ids !== undefined && ids.used !== ids.generated
}

/**
 * Returns a resource's actual logical id, and the id that the CDK would generate for it. Returns undefined for an
 * imported resource.
 */
function logicalIds({ node: { defaultChild } }: IConstruct): { used: string; generated: string } | undefined {
  if (!CfnResource.isCfnResource(defaultChild)) return undefined
  const stack = Stack.of(defaultChild)
  // Bracket notation gives access to the protected `allocateLogicalId`, which a stack may override with its own naming
  // scheme.
  return { used: stack.resolve(defaultChild.logicalId), generated: stack['allocateLogicalId'](defaultChild) }
}
