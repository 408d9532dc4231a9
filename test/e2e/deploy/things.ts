import {
  CloudFormationClient,
  DeleteStackCommand,
  DescribeStackResourcesCommand,
  DescribeStacksCommand,
  type Stack,
} from '@aws-sdk/client-cloudformation'
import { DeleteTableCommand, DescribeTableCommand, DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { DeleteQueueCommand, GetQueueUrlCommand, SQSClient } from '@aws-sdk/client-sqs'
import { errorName, thrownReason } from '../../../src/base/errors.ts'
import { TIME_LIMITS } from './clients.ts'
import { eventually, pace, run } from './shell.ts'

/** Something that the test creates in the account. */
export type Thing = {
  readonly name: string
  /** Stacks are deleted first, because they delete their own tables, and their functions write logs. */
  readonly isStack?: true
  readonly exists: () => Promise<boolean>
  /** Resolves when it is gone, also if it was never there. */
  readonly remove: () => Promise<void>
}

/** Deletes all of them, also if some fail. Returns a line for each that may be left. Never rejects. */
export async function removeAll(things: readonly Thing[]): Promise<readonly string[]> {
  const left: string[] = []
  const remove = ({ name, remove }: Thing) => remove().catch((error) => left.push(`${name}: ${thrownReason(error)}`))
  await Promise.all(things.filter(({ isStack }) => isStack).map(remove))
  await Promise.all(things.filter(({ isStack }) => !isStack).map(remove))
  return left
}

/** Turns the error for a missing resource into undefined. */
function unlessMissing(error: unknown): undefined {
  if (errorName(error) === 'ValidationError' && /does not exist/.test(String(error))) return undefined
  if (['ResourceNotFoundException', 'QueueDoesNotExist'].includes(errorName(error))) return undefined
  throw error
}

/** Repeats `look` until it returns true. An error ends the wait at once, because the SDK has already retried. */
async function until(what: string, look: () => Promise<boolean>): Promise<void> {
  let failure: { readonly error: unknown } | undefined
  const keep = (error: unknown): void => {
    failure = { error }
  }
  await eventually(what, () => look().catch(keep), pace.changeSeconds)
  if (failure !== undefined) throw failure.error
}

const describeTable = (client: DynamoDBClient, TableName: string) =>
  client.send(new DescribeTableCommand({ TableName })).then(({ Table }) => Table, unlessMissing)

/** Waits until a table and its indexes are active, or the table is gone. Until then, it cannot be deleted either. */
export function untilTableRests(client: DynamoDBClient, name: string): Promise<void> {
  return until(`table ${name} and its indexes`, async () => {
    const { TableStatus = 'ACTIVE', GlobalSecondaryIndexes = [] } = (await describeTable(client, name)) ?? {}
    return [TableStatus, ...GlobalSecondaryIndexes.map(({ IndexStatus = 'ACTIVE' }) => IndexStatus)].every(
      (status) => status === 'ACTIVE',
    )
  })
}

export function table(TableName: string): Thing {
  const exists = async () => (await describeTable(new DynamoDBClient(TIME_LIMITS), TableName)) !== undefined
  return {
    name: `table ${TableName}`,
    exists,
    remove: async () => {
      const client = new DynamoDBClient(TIME_LIMITS)
      await untilTableRests(client, TableName)
      await client.send(new DeleteTableCommand({ TableName })).catch(unlessMissing)
      await until(`table ${TableName} to go`, async () => !(await exists()))
    },
  }
}

export function queue(QueueName: string): Thing {
  const urlOf = async () =>
    (await new SQSClient(TIME_LIMITS).send(new GetQueueUrlCommand({ QueueName })).catch(unlessMissing))?.QueueUrl
  return {
    name: `queue ${QueueName}`,
    exists: async () => (await urlOf()) !== undefined,
    remove: async () => {
      const QueueUrl = await urlOf()
      if (QueueUrl !== undefined)
        await new SQSClient(TIME_LIMITS).send(new DeleteQueueCommand({ QueueUrl })).catch(unlessMissing)
    },
  }
}

/** A stack comes before the one whose exports it uses. */
export function stacks(...names: readonly string[]): Thing {
  return {
    name: `${names.length > 1 ? 'stacks' : 'stack'} ${names.join(' and ')}`,
    isStack: true,
    exists: async () => (await Promise.all(names.map(describeStack))).some((stack) => stack !== undefined),
    remove: async () => {
      for (const name of names) await removeStack(name)
    },
  }
}

async function describeStack(StackName: string): Promise<Stack | undefined> {
  const answer = await new CloudFormationClient(TIME_LIMITS)
    .send(new DescribeStacksCommand({ StackName }))
    .catch(unlessMissing)
  return answer?.Stacks?.find(({ StackStatus }) => StackStatus !== 'DELETE_COMPLETE')
}

const DELETE_TRIES = 2

/** An interrupted `cdk deploy` goes on in CloudFormation, which deletes no stack while it changes it. */
export async function removeStack(StackName: string): Promise<void> {
  const client = new CloudFormationClient(TIME_LIMITS)
  for (let tries = 0; ; tries++) {
    let stack: Stack | undefined
    await until(`stack ${StackName}`, async () => {
      stack = await describeStack(StackName)
      // A stack that has only a change set stays in review until it is deleted.
      return !/(?<!REVIEW)_IN_PROGRESS$/.test(stack?.StackStatus ?? '')
    })
    if (stack === undefined) return
    if (tries === DELETE_TRIES) throw new Error(`${StackName} is ${stack.StackStatus}: ${stack.StackStatusReason}`)
    const { StackResources = [] } = await client.send(new DescribeStackResourcesCommand({ StackName }))
    for (const { ResourceType, PhysicalResourceId } of StackResources)
      if (ResourceType?.startsWith('AWS::DynamoDB::') && PhysicalResourceId)
        await untilTableRests(new DynamoDBClient(TIME_LIMITS), PhysicalResourceId)
    await client.send(new DeleteStackCommand({ StackName }))
  }
}

/** The log groups that Lambda creates outside of a stack. `generated`: for all functions of the stack with this name. */
export function logGroups(name: string, { generated = false } = {}): Thing {
  const prefix = `/aws/lambda/${name}`
  const pattern = new RegExp(`^${prefix}${generated ? '-[A-Za-z0-9]+-[A-Za-z0-9]{12,13}' : ''}$`)
  const logs = async (...args: readonly string[]): Promise<string> => {
    const { code, out, err } = await run('aws', ['logs', ...args, '--output', 'json'])
    if (code !== 0) throw new Error(err)
    return out
  }
  const list = async (): Promise<readonly string[]> => {
    const found = await logs(
      'describe-log-groups',
      '--log-group-name-prefix',
      prefix,
      '--query',
      'logGroups[].logGroupName',
    )
    return (JSON.parse(found) as string[]).filter((group) => pattern.test(group))
  }
  return {
    name: `log ${generated ? `groups ${prefix}-…` : `group ${prefix}`}`,
    exists: async () => (await list()).length > 0,
    remove: async () => {
      for (const group of await list()) await logs('delete-log-group', '--log-group-name', group)
    },
  }
}
