import { Annotations, Stack } from 'aws-cdk-lib'
import type { Construct } from 'constructs'

/** Whether `value` has the text that the CDK gives a lookup without a default value. */
export const isDummyValue = (value: string): boolean => value.includes('dummy-value')

/**
 * Whether `value` may be the placeholder of a context lookup, such as `StringParameter.valueFromLookup`. The CDK CLI
 * looks the value up after a first synthesis, and then synthesizes again. A stack test never gets the real value.
 */
export function mayBePlaceholder(scope: Construct, value: string): boolean {
  if (isDummyValue(value)) return true
  // A lookup's default value can be any text, and the CDK has no public way to ask for pending lookups.
  return scope.node.root.node
    .findAll()
    .some((construct) => Stack.isStack(construct) && Reflect.get(construct, '_missingContext')?.length > 0)
}

/** Reports a wrong value that may be a placeholder. An error would fail the synthesis before the lookup can run. */
export function warnOfPlaceholder(scope: Construct, problem: string): void {
  Annotations.of(scope).addWarningV2(
    'dynamodb-outbox:destination-placeholder',
    `${problem} Ignore this if the value comes from a context lookup that has not run yet.`,
  )
}
