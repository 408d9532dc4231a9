import { paginateGetParametersByPath, type SSMClient } from '@aws-sdk/client-ssm'
import { type Parameter, SYSTEMS_PATH } from '../../src/deployment/deployed-names.ts'

/**
 * Reads all SSM parameters that this package's CDK constructs have written in this account and Region. Errors of the
 * AWS SDK are passed on.
 */
export async function readSystemParameters(client: SSMClient): Promise<readonly Parameter[]> {
  const parameters: Parameter[] = []
  for await (const page of paginateGetParametersByPath({ client }, { Path: SYSTEMS_PATH, Recursive: true }))
    for (const { Name = '', Value = '' } of page.Parameters ?? []) parameters.push({ name: Name, value: Value })
  return parameters
}
