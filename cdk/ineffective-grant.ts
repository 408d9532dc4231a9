import { Annotations, Resource } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { Grant, IGrantable } from 'aws-cdk-lib/aws-iam'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'

/**
 * Warns if a grant needs an identity policy, and the grantee has none, like an `ArnPrincipal`. The CDK drops such
 * statements silently. Returns the grant.
 *
 * Pass `resource` if its own policy can replace the grant. If it is imported, its owner may already have written that
 * policy. The message is then only an info, because a warning would fail `cdk synth --strict`.
 */
export function warnIfIneffective(
  scope: Construct,
  method: string,
  grantee: IGrantable,
  grant: Grant,
  resource?: IQueue | ITable,
): Grant {
  // An immutable role drops statements on purpose, because its owner writes its policies.
  const isIdentity = 'attachInlinePolicy' in grantee.grantPrincipal
  // `grant.success` is also true if only the policy of a key or a queue has changed.
  if (isIdentity || grant.principalStatements.length > 0) return grant

  if (resource !== undefined && !Resource.isOwnedResource(resource)) {
    const kind = 'queueArn' in resource ? 'queue' : 'table'
    Annotations.of(scope).addInfo(
      `${method} cannot change the policy of an imported ${kind}. The ${kind}'s owner must allow this principal in that policy.`,
    )
    return grant
  }

  Annotations.of(scope).addWarningV2(
    'dynamodb-outbox:ineffective-grant',
    `${method} cannot grant its permissions, because no IAM policy can be attached to a principal such as an ArnPrincipal. Pass a role of this account instead: Role.fromRoleArn(scope, id, arn).`,
  )
  return grant
}
