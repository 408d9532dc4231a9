import { ArnFormat, Stack } from 'aws-cdk-lib'
import type { Grant, IGrantable } from 'aws-cdk-lib/aws-iam'
import type { CfnFunction, IEventSourceMapping, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { SYSTEMS_PATH } from '../src/deployment/deployed-names.ts'
import { ACTIONS, grantActions } from './grants.ts'
import { withinPolicyLimits } from './operator-policies.ts'
import { functionResourceOf, underlyingFunction } from './underlying-function.ts'

/**
 * Lets the grantee read the SSM parameters in which the constructs publish the names of their tables, queues and
 * functions.
 */
export function grantParameters(scope: Construct, grantee: IGrantable): Grant {
  const path = Stack.of(scope).formatArn({ service: 'ssm', resource: `parameter${SYSTEMS_PATH}` })
  // Allow the path both with and without its trailing slash, because AWS does not document which form IAM checks.
  return grantActions(grantee, ACTIONS.parameters, path.slice(0, -1), path)
}

/**
 * Grants the read permissions that the CLI needs to discover deployed resources, and that its `doctor` command needs to
 * inspect event source mappings, reserved concurrency, alarms and SNS topics.
 */
export function grantDiscovery(scope: Construct, grantee: IGrantable): Grant {
  const stack = Stack.of(scope)
  return (
    grantParameters(scope, grantee)
      // These actions need the resource `*`: reading metrics and Lambda's account quotas, and listing event source
      // mappings and composite alarms. Reading reserved concurrency joins them, because an ARN for each function would
      // overflow the policies at 25 consumers, and cdk-nag reports each further wildcard.
      .combine(grantActions(grantee, ACTIONS.lists, '*'))
      // Allow all topics in the account and Region, because an alarm's topic can be changed after deployment.
      .combine(grantActions(grantee, ACTIONS.topics, stack.formatArn({ service: 'sns', resource: '*' })))
  )
}

/**
 * Extends `grant` so that an operator can read the Lambda functions' configuration and logs, and can read and update
 * their event source mappings.
 */
export function withFunctions(
  grant: Grant,
  grantee: IGrantable,
  functions: readonly IFunction[],
  mappings: readonly IEventSourceMapping[],
): Grant {
  // Leave out these permissions if the grantee is the role of one of the functions. A function depends on its role's
  // policy, so referencing the function in that policy would be a circular dependency.
  const runsAsGrantee = (handler: IFunction): boolean =>
    withinPolicyLimits(handler).grantPrincipal === withinPolicyLimits(grantee).grantPrincipal
  if (functions.some(runsAsGrantee)) return grant

  return grant
    .combine(grantActions(grantee, ACTIONS.operateFunction, ...functions.map(({ functionArn }) => functionArn)))
    .combine(grantActions(grantee, ACTIONS.logs, ...functions.map(logGroupArn)))
    .combine(grantActions(grantee, ACTIONS.operateMapping, ...mappings.map((mapping) => mapping.eventSourceMappingArn)))
}

/**
 * Returns the ARN of the function's log group. Avoids `handler.logGroup`, because that getter creates a custom resource
 * if the function has no explicit log group.
 */
function logGroupArn(handler: IFunction): string {
  const lambda = underlyingFunction(handler)
  const config = functionResourceOf(handler)?.loggingConfig
  const { logGroup = `/aws/lambda/${lambda.functionName}` } = (config ?? {}) as CfnFunction.LoggingConfigProperty

  return Stack.of(lambda).formatArn({
    service: 'logs',
    resource: 'log-group',
    resourceName: `${logGroup}:*`,
    arnFormat: ArnFormat.COLON_RESOURCE_NAME,
  })
}
