import { Duration, Token } from 'aws-cdk-lib'
import type { Construct } from 'constructs'
import { isTime } from '../src/base/options.ts'
import { checkRules } from './rules.ts'

type Amount = number | Duration | undefined

/**
 * Throws `INVALID_SETTING` if one of these props is a token. Call it before you compare or convert their values,
 * because a token looks like a huge negative number. Also refuses a `Temporal.Duration`, which the CDK cannot read.
 */
export function refuseTokens(
  scope: Construct,
  props: Readonly<Record<string, Amount>>,
  advice = 'Use a constant or a context value instead.',
): void {
  const rules = Object.entries(props).flatMap(([name, value]) => [
    {
      broken: (): boolean => (value instanceof Duration ? value.isUnresolved() : Token.isUnresolved(value)),
      message: (): string => `${name} must be known at synthesis, but is a token. ${advice}`,
    },
    {
      broken: (): boolean => isTime(value),
      message: (): string => `${name} cannot be a Date or a Temporal value. For a duration, use the CDK's Duration.`,
    },
  ])
  checkRules(scope, props, rules)
}
