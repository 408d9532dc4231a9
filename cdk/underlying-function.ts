import type { CfnFunction, IFunction } from 'aws-cdk-lib/aws-lambda'
import { Construct } from 'constructs'

/** Returns the function behind a version, an alias or a `SingletonFunction`. Anything else is returned as it is. */
export function underlyingFunction<Given extends object>(given: Given): Given | IFunction {
  const { lambda, lambdaFunction } = given as { readonly lambda?: IFunction; readonly lambdaFunction?: IFunction }
  return lambda ?? lambdaFunction ?? given
}

/** Returns the CloudFormation resource of that function, or undefined if it is imported or is not a function. */
export function functionResourceOf(given: object): CfnFunction | undefined {
  const own = underlyingFunction(given)
  const resource = Construct.isConstruct(own) ? (own.node.defaultChild as CfnFunction | undefined) : undefined
  return resource?.cfnResourceType === 'AWS::Lambda::Function' ? resource : undefined
}
