import { Stack } from 'aws-cdk-lib'
import {
  AccountPrincipal,
  ArnPrincipal,
  Group,
  type IGrantable,
  ManagedPolicy,
  Role,
  ServicePrincipal,
  User,
} from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { expect, it } from 'vitest'
import { OutboxConsumer, TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'

const env = { account: '111111111111', region: 'eu-west-1' }
const ARN = 'arn:aws:iam::111111111111:role/on-call'

/** Calls each public grant, and returns those that have warned, as `construct method`. */
function warnedGrants(create: (stack: Stack) => IGrantable, { hasKey = false } = {}): readonly string[] {
  const stack = new Stack(createApp(), 'Stack', { env })
  const props = hasKey ? { encryptionKey: new Key(stack, 'Key') } : {}
  const outbox = new TransactionalOutbox(stack, 'Outbox', props)
  const consumer = outbox.addConsumer('Mail', { ...props, handler: someFunction(stack) })
  const importQueue = (name: string) => Queue.fromQueueArn(stack, name, `arn:aws:sqs:eu-west-1:111111111111:${name}`)
  const queues = { queue: importQueue('own.fifo'), deadLetterQueue: importQueue('dead.fifo') }
  const onImportedQueue = new OutboxConsumer(stack, 'Imported', { ...queues, handler: someFunction(stack, 'Other') })

  const grantee = create(stack)
  for (const method of ['grantEnqueue', 'grantRead', 'grantOperate'] as const) outbox[method](grantee)
  for (const method of ['grantSend', 'grantVerify', 'grantOperate'] as const) consumer[method](grantee)
  onImportedQueue.grantSend(grantee)

  return [outbox, consumer, onImportedQueue].flatMap(({ node }) =>
    node.metadata
      .filter(({ type, data }) => type === 'aws:cdk:warning' && data.includes('Role.fromRoleArn'))
      .map(({ data }) => `${node.id} ${data.split(' ')[0]}`),
  )
}

it.each([
  ['an ARN', new ArnPrincipal(ARN), false],
  ['an ARN that a key policy accepts', new ArnPrincipal(ARN), true],
  ['an account', new AccountPrincipal('222222222222'), false],
  ['a service with conditions', new ServicePrincipal('states.amazonaws.com').withConditions({}), false],
])("each grant to %s warns, unless the queue's policy is enough", (_, principal, hasKey) => {
  expect(warnedGrants(() => principal, { hasKey })).toEqual([
    ...['Outbox grantEnqueue', 'Outbox grantRead', 'Outbox grantOperate'],
    ...['Mail grantVerify', 'Mail grantOperate', 'Imported grantSend'],
  ])
})

it.each<[string, (stack: Stack) => IGrantable]>([
  ['an imported role', (stack) => Role.fromRoleArn(stack, 'Role', ARN)],
  ['a role of another account', (stack) => Role.fromRoleArn(stack, 'Role', ARN.replaceAll('1', '2'))],
  ['an immutable role', (stack) => Role.fromRoleArn(stack, 'R', ARN, { mutable: false, addGrantsToResources: true })],
  ['a function', (stack) => someFunction(stack, 'Admin')],
  ['a user', (stack) => new User(stack, 'User')],
  ['a group', (stack) => new Group(stack, 'Group')],
  ['a managed policy', (stack) => new ManagedPolicy(stack, 'Policy')],
])('no grant to %s warns', (_, create) => {
  expect(warnedGrants(create)).toEqual([])
})
