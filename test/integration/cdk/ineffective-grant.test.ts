import { Duration, Stack } from 'aws-cdk-lib'
import { TableV2 } from 'aws-cdk-lib/aws-dynamodb'
import {
  AccountPrincipal,
  ArnPrincipal,
  Group,
  type IGrantable,
  ManagedPolicy,
  OrganizationPrincipal,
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
])("each grant to %s warns, unless a queue's policy can be enough", (_, principal, hasKey) => {
  expect(warnedGrants(() => principal, { hasKey })).toEqual([
    ...['Outbox grantEnqueue', 'Outbox grantRead', 'Outbox grantOperate'],
    ...['Mail grantVerify', 'Mail grantOperate'],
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

/** Creates constructs on imported queues and tables. */
function openImported() {
  const app = createApp()
  const stack = new Stack(app, 'Stack', { env })
  const importQueue = (name: string) => Queue.fromQueueArn(stack, name, `arn:aws:sqs:eu-west-1:111111111111:${name}`)
  const importTable = (name: string) => TableV2.fromTableName(stack, name, name)
  const outbox = TransactionalOutbox.fromOutboxAttributes(stack, 'Outbox', { table: importTable('events') })
  const consumer = new OutboxConsumer(stack, 'Mail', {
    handler: someFunction(stack, 'Handler', { timeout: Duration.seconds(30) }),
    queue: importQueue('own.fifo'),
    deadLetterQueue: importQueue('dead.fifo'),
    ledgerTable: importTable('ledger'),
    alarms: false,
  })

  const grantOnEach = (grantee: IGrantable): void => {
    for (const method of ['grantEnqueue', 'grantRead'] as const) outbox[method](grantee)
    for (const method of ['grantSend', 'grantVerify'] as const) consumer[method](grantee)
  }
  const messages = (wanted: 'info' | 'warning'): readonly string[] =>
    app
      .synth()
      .getStackByName('Stack')
      .messages.flatMap(({ level, entry }) => (level === wanted ? String(entry.data) : []))
      .sort()
  return { stack, outbox, consumer, grantOnEach, messages }
}

it.each([
  ['an account', new AccountPrincipal('222222222222')],
  ['an ARN', new ArnPrincipal(ARN)],
  ['an organization', new OrganizationPrincipal('o-1234567890')],
  ['a service with conditions', new ServicePrincipal('states.amazonaws.com').withConditions({})],
])('a grant to %s on an imported queue or table passes --strict, and says who writes the policy', (_, principal) => {
  const { grantOnEach, messages } = openImported()
  grantOnEach(principal)

  expect(messages('warning')).toEqual([])
  expect(messages('info').filter((text) => text.startsWith('grant'))).toEqual([
    expect.stringMatching(/^grantEnqueue .* table's owner/),
    expect.stringMatching(/^grantRead .* table's owner/),
    expect.stringMatching(/^grantSend .* queue's owner/),
    expect.stringMatching(/^grantVerify .* table's owner/),
  ])
})

it('a grant to a role on an imported queue or table needs no message', () => {
  const { stack, grantOnEach, messages } = openImported()
  grantOnEach(Role.fromRoleArn(stack, 'Role', ARN))

  expect(messages('warning')).toEqual([])
  expect(messages('info').filter((text) => text.startsWith('grant'))).toEqual([])
})

it('grantOperate also warns on imported resources, because their policies cannot allow all that the CLI needs', () => {
  const { outbox, consumer, messages } = openImported()
  for (const construct of [outbox, consumer]) construct.grantOperate(new ArnPrincipal(ARN))

  expect(messages('warning').map((text) => text.split(' ')[0])).toEqual(['grantOperate', 'grantOperate'])
})
