import { readFileSync } from 'node:fs'
import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, type Resource, someFunction } from '../../support/cdk/cdk.ts'

/**
 * The properties whose change makes CloudFormation replace a resource. A replaced table or queue would be empty, and a
 * replaced event source mapping would reread a day of stream records. In a path, `[]` stands for every element of a
 * list.
 */
const REPLACED: Readonly<Record<string, readonly string[]>> = {
  'AWS::DynamoDB::GlobalTable': [
    'TableName',
    'KeySchema',
    // Changing these properties replaces only the index or the stream. A new index must be backfilled with the pending
    // rows, and a new stream needs a new event source mapping.
    'GlobalSecondaryIndexes.[].IndexName',
    'GlobalSecondaryIndexes.[].KeySchema',
    'GlobalSecondaryIndexes.[].Projection',
    'StreamSpecification.StreamViewType',
  ],
  'AWS::SQS::Queue': ['QueueName', 'FifoQueue'],
  'AWS::Lambda::EventSourceMapping': ['EventSourceArn', 'StartingPosition'],
  'AWS::Lambda::Function': ['FunctionName', 'PackageType'],
  'AWS::Lambda::EventInvokeConfig': ['FunctionName', 'Qualifier'],
  'AWS::IAM::Role': ['RoleName', 'Path'],
  'AWS::Logs::LogGroup': ['LogGroupName'],
  'AWS::Scheduler::Schedule': ['Name', 'GroupName'],
  'AWS::CloudWatch::Dashboard': ['DashboardName'],
}

function valueAt(value: unknown, path: readonly string[]): unknown {
  const [head, ...rest] = path
  if (head === undefined || value === undefined) return value
  if (head === '[]') return (value as unknown[]).map((element) => valueAt(element, rest))
  return valueAt((value as Record<string, unknown>)[head], rest)
}

/**
 * Returns a resource's type and the properties whose change would replace it. Returns an empty list for a type that is
 * not in `REPLACED`.
 */
function identityOf({ Type, Properties }: Resource): object[] {
  const values = REPLACED[Type]?.map((path) => [path, valueAt(Properties, path.split('.'))] as const)
  return values === undefined
    ? []
    : [{ Type, ...Object.fromEntries(values.filter(([, value]) => value !== undefined)) }]
}

it('upgrading the package does not make CloudFormation replace any deployed resource', () => {
  const stack = new Stack(createApp(), 'Stack')
  const outbox = new TransactionalOutbox(stack, 'Outbox')
  outbox.addConsumer('Orders', { handler: someFunction(stack), emitsEvents: true })
  const resources = Object.entries(Template.fromStack(stack).toJSON()['Resources'] as Record<string, Resource>)
  const ours = resources.filter(([id]) => id.startsWith('Outbox'))
  const now = Object.fromEntries(ours.flatMap(([id, resource]) => identityOf(resource).map((is) => [id, is])))
  // A difference here means that deployed stacks lose events or deliver them again. If it is necessary, release a major
  // version, and describe the steps in docs/operate/upgrading.md.
  expect(now).toEqual(JSON.parse(readFileSync('test/integration/cdk/replaced-properties.json', 'utf8')))
})
