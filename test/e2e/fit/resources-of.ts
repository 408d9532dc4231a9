import { CloudFormationClient, DescribeStackResourcesCommand } from '@aws-sdk/client-cloudformation'
import { TIME_LIMITS } from '../deploy/clients.ts'

/** Returns a function that finds the name of a resource by its logical id without the hash. */
export async function resourcesOf(StackName: string): Promise<(id: string) => string> {
  const { StackResources = [] } = await new CloudFormationClient(TIME_LIMITS).send(
    new DescribeStackResourcesCommand({ StackName }),
  )
  return (id) => StackResources.find((one) => one.LogicalResourceId?.slice(0, -8) === id)?.PhysicalResourceId ?? id
}
