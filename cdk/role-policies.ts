import { Annotations, FeatureFlags, Stack, Token } from 'aws-cdk-lib'
import type { IRole, PolicyDocument, PolicyStatement } from 'aws-cdk-lib/aws-iam'
import type { IConstruct } from 'constructs'
import { estimatedLength, INLINE_LIMITS, MAX_MANAGED } from './operator-policies.ts'

/*
 * Estimates how much of IAM's policy quotas a role uses. The CDK's own size check is not enough: it covers only the
 * default policy of a role that it creates, but IAM counts the policies from all stacks. The CDK has no public API to
 * list a role's policies or a document's statements, so this file reads private fields.
 */

/** The length of an empty policy document: `{"Statement":[],"Version":"2012-10-17"}` */
const DOCUMENT_CHARACTERS = 39
/**
 * The length of the fixed parts of a table's ARN, if CloudFormation generates the table name. The lengths of the stack
 * name and the logical id must be added to it. Assumes the longest Region name.
 */
const GENERATED_ARN_CHARACTERS = 66
/** The estimated length of a nested stack's name, which CloudFormation generates at deployment. */
const NESTED_NAME_CHARACTERS = 100

/**
 * Estimates the size in characters of an IAM policy with these statements. CDK tokens are resolved in the stack of
 * `scope`.
 */
export function policyLength(scope: IConstruct, statements: readonly PolicyStatement[]): number {
  const stack = Stack.of(scope)
  const nameLength = Token.isUnresolved(stack.stackName) ? NESTED_NAME_CHARACTERS : stack.stackName.length
  const arnLength = (id: string): number => GENERATED_ARN_CHARACTERS + nameLength + id.length
  const merges = FeatureFlags.of(scope).isEnabled('@aws-cdk/aws-iam:minimizePolicies')

  const lengths = new Map<string, number>()
  for (const statement of statements) {
    const { Resource = [], ...rest } = stack.resolve(statement.toStatementJson())
    const frame = JSON.stringify({ ...rest, Resource: [] })
    const key = merges ? frame : frame + JSON.stringify(Resource)
    lengths.set(key, frame.length + ','.length)
    for (const arn of [Resource].flat())
      lengths.set(key + JSON.stringify(arn), estimatedLength(arn, arnLength) + '"",'.length)
  }

  return [...lengths.values()].reduce((sum, length) => sum + length, DOCUMENT_CHARACTERS)
}

export function statementsOf(document: PolicyDocument): readonly PolicyStatement[] {
  return Reflect.get(document, 'statements') ?? []
}

type AttachedPolicy = IConstruct & { readonly document: PolicyDocument }

/**
 * Returns the total size of the role's inline policies in characters, and the number of its managed policies. Only
 * policies known to this CDK app are counted.
 */
export function policyUse(role: IRole): { readonly inline: number; readonly managed: number } {
  const attached = role.node.root.node
    .findAll()
    .filter((one): one is AttachedPolicy => 'document' in one && Reflect.get(one, 'roles')?.includes?.(role))

  const isManaged = (policy: AttachedPolicy): boolean => 'managedPolicyArn' in policy
  const own = Object.values<PolicyDocument>(Reflect.get(role, 'inlinePolicies') ?? {})
  const lengths = [
    ...own.map((document) => policyLength(role, statementsOf(document))),
    ...attached.filter((one) => !isManaged(one)).map((one) => policyLength(one, statementsOf(one.document))),
  ]

  return {
    inline: lengths.reduce((sum, length) => sum + length, 0),
    managed: new Set([...attached.filter(isManaged), ...(Reflect.get(role, 'managedPolicies') ?? [])]).size,
  }
}

/**
 * Warns if the role seems to exceed IAM's policy limits. It returns no validation errors, because the sizes are
 * estimates, and the account may have a higher quota.
 */
export function warnIfRoleIsFull(outbox: IConstruct, role: IRole): string[] {
  const { inline, managed } = policyUse(role)
  const warn = (what: string): void =>
    Annotations.of(outbox).addWarningV2(
      'dynamodb-outbox:role-policies',
      `The role ${role.node.path} needs ${what}, or create a second outbox. Otherwise the deployment may fail.`,
    )

  if (managed > MAX_MANAGED)
    warn(`${managed} managed policies, but IAM allows ${MAX_MANAGED} by default. Raise that quota`)
  else if (inline > INLINE_LIMITS.role)
    warn(
      `about ${inline} characters of inline policies, but IAM allows ${INLINE_LIMITS.role}. Leave out \`role\`, use one key for all queues`,
    )
  return []
}
