import { Annotations } from 'aws-cdk-lib'
import type { Grant, IGrantable } from 'aws-cdk-lib/aws-iam'
import type { Construct } from 'constructs'

/**
 * Warns if a grant needs an identity policy, and the grantee has none, like an `ArnPrincipal`. The CDK drops such
 * statements silently. Returns the grant.
 */
export function warnIfIneffective(scope: Construct, method: string, grantee: IGrantable, grant: Grant): Grant {
  // An immutable role drops statements on purpose, because its owner writes its policies.
  const isIdentity = 'attachInlinePolicy' in grantee.grantPrincipal
  // `grant.success` is also true if only the policy of a key or a queue has changed.
  if (isIdentity || grant.principalStatements.length > 0) return grant

  Annotations.of(scope).addWarningV2(
    'dynamodb-outbox:ineffective-grant',
    `${method} cannot grant its permissions, because no IAM policy can be attached to a principal such as an ArnPrincipal. Pass a role of this account instead: Role.fromRoleArn(scope, id, arn).`,
  )
  return grant
}
