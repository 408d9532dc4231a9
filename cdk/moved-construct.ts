import { Annotations, CfnResource, Stack } from 'aws-cdk-lib'
import type { Construct, IConstruct } from 'constructs'

/**
 * Warns at synthesis if a moved construct has kept the logical ids of `kept`, but not that of their event source mapping.
 * CloudFormation would create the new mapping before it deletes the old one. Lambda refuses a second mapping of the same
 * source and function.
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

/** Undefined for an imported resource. */
function logicalIds({ node: { defaultChild } }: IConstruct): { used: string; generated: string } | undefined {
  if (!CfnResource.isCfnResource(defaultChild)) return undefined
  const stack = Stack.of(defaultChild)
  // The method is protected, so that a stack can have its own scheme.
  return { used: stack.resolve(defaultChild.logicalId), generated: stack['allocateLogicalId'](defaultChild) }
}
