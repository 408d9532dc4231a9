import { CloudFormationClient, DescribeStackResourcesCommand } from '@aws-sdk/client-cloudformation'

/** Returns a function that finds the name of a resource by its logical id without the hash. */
export async function resourcesOf(StackName: string): Promise<(id: string) => string> {
  const { StackResources = [] } = await new CloudFormationClient().send(
    new DescribeStackResourcesCommand({ StackName }),
  )
  return (id) => StackResources.find((one) => one.LogicalResourceId?.slice(0, -8) === id)?.PhysicalResourceId ?? id
}
