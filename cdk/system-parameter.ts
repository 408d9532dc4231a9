import { type IResolvable, ScopedAws, Stack } from 'aws-cdk-lib'
import { type IStringParameter, StringParameter } from 'aws-cdk-lib/aws-ssm'
import type { Construct } from 'constructs'
import { type ConsumerParameter, type OutboxParameter, SYSTEMS_PATH } from '../src/deployment/deployed-names.ts'
import { describeLargeParameter } from '../src/deployment/deployed-sizes.ts'
import { topLevelStack } from './stacks.ts'

type Content = OutboxParameter | (Omit<ConsumerParameter, 'verifierStacks'> & { readonly verifierStacks: IResolvable })

/**
 * Writes the names of a construct's tables, queues and functions to the SSM parameter `/dynamodb-outbox/<stack>/<path
 * in the stack>`, so that the CLI can find them. The parameter is free of charge.
 */
export function writeSystemParameter(scope: Construct, content: Content): IStringParameter {
  scope.node.addValidation({ validate: () => checkSize(scope, content) })
  return new StringParameter(scope, 'Parameter', {
    parameterName: systemName(scope),
    simpleName: false,
    description: 'Names of resources, for the command dynamodb-outbox',
    stringValue: Stack.of(scope).toJsonString(content),
  })
}

/**
 * Returns the name of the construct's SSM parameter, which is also the value for the CLI's `--system` flag. The name is
 * computed instead of using a `Ref`, because alarm descriptions contain it, and a `Ref` could form a cycle: alarm →
 * parameter → user's function → alarm.
 */
export function systemName(scope: Construct): string {
  const root = topLevelStack(Stack.of(scope))
  // Join the construct ids with dots instead of slashes, because an SSM parameter name can have at most 15 hierarchy
  // levels.
  const path = scope.node.scopes
    .slice(root.node.scopes.length)
    .map(({ node }) => node.id.replace(/[^\w-]/g, '-'))
    .join('.')

  // Use `AWS::StackName`, because the same template can be deployed under several stack names.
  return `${SYSTEMS_PATH}${new ScopedAws(root).stackName}/${path}`
}

function checkSize(scope: Construct, content: Content): string[] {
  const stack = Stack.of(scope)
  const tooLarge = describeLargeParameter(content.kind, stack.resolve(stack.toJsonString(content)))
  return tooLarge === undefined ? [] : [tooLarge]
}
