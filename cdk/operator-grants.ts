import { ArnFormat, Stack } from 'aws-cdk-lib'
import type { Grant, IGrantable } from 'aws-cdk-lib/aws-iam'
import type { CfnFunction, IEventSourceMapping, IFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { SYSTEMS_PATH } from '../src/deployment/deployed-names.ts'
import { ACTIONS, allow } from './grants.ts'
import { withinPolicyLimits } from './operator-policies.ts'

/** Lets the grantee read the names that the constructs have written to SSM. */
export function grantParameters(scope: Construct, grantee: IGrantable): Grant {
  const path = Stack.of(scope).formatArn({ service: 'ssm', resource: `parameter${SYSTEMS_PATH}` })
  // AWS does not document whether the last slash of a path counts.
  return allow(grantee, ACTIONS.parameters, path.slice(0, -1), path)
}

/** Lets the command find what is deployed, and lets `doctor` read mappings, alarms and their topics. */
export function grantDiscovery(scope: Construct, grantee: IGrantable): Grant {
  const stack = Stack.of(scope)
  return (
    grantParameters(scope, grantee)
      // AWS has no narrower resource for metrics, for Lambda's quotas, and for lists of mappings and of composite alarms.
      .combine(allow(grantee, ACTIONS.lists, '*'))
      // Anyone can give an alarm another topic later.
      .combine(allow(grantee, ACTIONS.topics, stack.formatArn({ service: 'sns', resource: '*' })))
  )
}

/** Adds to a grant what the runbook needs of functions: their settings and logs, and their event source mappings. */
export function withFunctions(
  grant: Grant,
  grantee: IGrantable,
  functions: readonly IFunction[],
  mappings: readonly IEventSourceMapping[],
): Grant {
  // A function depends on the policy of its role, so this policy cannot refer to the function.
  if (
    functions.some(
      (handler) => withinPolicyLimits(handler).grantPrincipal === withinPolicyLimits(grantee).grantPrincipal,
    )
  )
    return grant
  return grant
    .combine(allow(grantee, ACTIONS.operateFunction, ...functions.map(({ functionArn }) => functionArn)))
    .combine(allow(grantee, ACTIONS.logs, ...functions.map(logGroupArn)))
    .combine(allow(grantee, ACTIONS.operateMapping, ...mappings.map((mapping) => mapping.eventSourceMappingArn)))
}

/** `handler.logGroup` would add a custom resource to a function that has no log group of its own. */
function logGroupArn(handler: IFunction): string {
  // A version or an alias has its function in `lambda`.
  const { lambda = handler } = handler as { readonly lambda?: IFunction }
  const config = (lambda.node.defaultChild as CfnFunction | undefined)?.loggingConfig
  const { logGroup = `/aws/lambda/${lambda.functionName}` } = (config ?? {}) as CfnFunction.LoggingConfigProperty
  return Stack.of(lambda).formatArn({
    service: 'logs',
    resource: 'log-group',
    resourceName: `${logGroup}:*`,
    arnFormat: ArnFormat.COLON_RESOURCE_NAME,
  })
}
