import { CfnWaitConditionHandle, Fn, Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { type Grant, type IRole, Role } from 'aws-cdk-lib/aws-iam'
import { CfnKey, type IKey, Key } from 'aws-cdk-lib/aws-kms'
import { Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { describe, expect, it } from 'vitest'
import { OutboxConsumer, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { createApp, resourceOf, resourcesOf, someFunction } from '../../support/cdk/cdk.ts'

const env = { account: '111111111111', region: 'eu-central-1' }
const ROLE_POLICY = [expect.stringMatching(/^RolePolicy/)]

const createStack = (): Stack => new Stack(createApp(), 'Shop', { env })

/** The CDK cannot tell the account of this role, so a grant on a key also changes the key's policy. */
const importRole = (stack: Stack, mutable = true): IRole =>
  Role.fromRoleArn(stack, 'Role', Fn.importValue('RoleArn'), { mutable })

/** Every grant on such a key changes its policy. */
const fromCfnKey = (stack: Stack): IKey => Key.fromCfnKey(new CfnKey(stack, 'Key', { keyPolicy: { Statement: [] } }))

const KEYS: Record<string, (stack: Stack) => IKey> = {
  'a key of the same stack': (stack) => new Key(stack, 'Key'),
  'an alias': (stack) => new Key(stack, 'Key').addAlias('shop'),
  'a key of another stack': (stack) => new Key(new Stack(stack.node.root, 'Keys', { env }), 'Key'),
  'a key from a CfnKey': fromCfnKey,
}

function dependenciesOfMappings(stack: Stack): readonly unknown[] {
  const mappings = resourcesOf(Template.fromStack(stack), 'AWS::Lambda::EventSourceMapping')
  return Object.values(mappings).map(({ DependsOn }) => DependsOn)
}

const policyOfKey = (stack: Stack): string =>
  JSON.stringify(resourceOf(Template.fromStack(stack), 'AWS::KMS::Key', 'Key').Properties['KeyPolicy'])

describe.each(Object.entries(KEYS))('with %s and a role whose ARN is a token,', (_, createKey) => {
  it("a consumer's mapping waits for the role's policy", () => {
    const stack = createStack()
    const [role, encryptionKey] = [importRole(stack), createKey(stack)]
    new OutboxConsumer(stack, 'Parcels', { handler: someFunction(stack, 'Handler', { role }), encryptionKey })

    expect(dependenciesOfMappings(stack)).toEqual([ROLE_POLICY])
    expect(policyOfKey(encryptionKey.stack)).toContain('{"Fn::ImportValue":"RoleArn"}')
  })

  it("the relay's mappings wait for the role's policy", () => {
    const stack = createStack()
    const [role, encryptionKey] = [importRole(stack), createKey(stack)]
    const routes = [{ to: new SqsDestination(new Queue(stack, 'Queue')) }]
    new TransactionalOutbox(stack, 'Outbox', { role, encryptionKey, routes, hints: true, verify: true })

    expect(dependenciesOfMappings(stack)).toEqual([ROLE_POLICY, ROLE_POLICY, ROLE_POLICY])
  })
})

it("an immutable role gets no policy, and the key's policy names it", () => {
  const stack = createStack()
  const [role, encryptionKey] = [importRole(stack, false), new Key(stack, 'Key')]
  const outbox = new TransactionalOutbox(stack, 'Outbox', { role, encryptionKey, hints: true, verify: false })
  outbox.addConsumer('Parcels', { handler: someFunction(stack, 'Handler', { role }) })

  expect(dependenciesOfMappings(stack)).toEqual(Array(4).fill(undefined))
  expect(policyOfKey(stack)).toContain('{"Fn::ImportValue":"RoleArn"}')
})

it("in a stack without an account, an imported function's mapping waits for its role's policy", () => {
  const stack = new Stack(createApp(), 'Shop', { env: { region: env.region } })
  const handler = LambdaFunction.fromFunctionAttributes(stack, 'Handler', {
    functionArn: `arn:aws:lambda:${env.region}:${env.account}:function:parcels`,
    role: Role.fromRoleArn(stack, 'Role', `arn:aws:iam::${env.account}:role/parcels`),
    sameEnvironment: true,
  })
  new OutboxConsumer(stack, 'Parcels', { handler, encryptionKey: new Key(stack, 'Key') })

  expect(dependenciesOfMappings(stack)).toEqual([ROLE_POLICY])
})

it("the policy of a ledger's key from a CfnKey names the verifier's role", () => {
  const app = createApp()
  const [shop, shipping] = [new Stack(app, 'Shop', { env }), new Stack(app, 'Shipping', { env })]
  const outbox = new TransactionalOutbox(shop, 'Outbox', { encryptionKey: fromCfnKey(shop), verify: true })
  outbox.addConsumer('Mail', { handler: someFunction(shop) })
  const handler = someFunction(shipping)
  outbox.addConsumer('Parcels', { handler, encryptionKey: fromCfnKey(shipping), emitsEvents: false })

  for (const stack of [shop, shipping]) expect(policyOfKey(stack)).toMatch(/Verifier\w*Role/)
})

it("a grant that changes both policies returns the key's statement in the role's policy", () => {
  const stack = createStack()
  const outbox = new TransactionalOutbox(stack, 'Outbox', { encryptionKey: fromCfnKey(stack) })
  const { principalStatements } = outbox.grantRead(importRole(stack))

  expect(principalStatements.flatMap(({ actions }) => actions)).toContain('kms:Decrypt')
})

it("a resource waits for the role's policy if only the grant on an imported key depends on it", () => {
  // In a stack without an account, the grant on the queue depends only on the queue's policy.
  const stack = new Stack(createApp(), 'Shop', { env: { region: env.region } })
  const role = Role.fromRoleArn(stack, 'Role', `arn:aws:iam::${env.account}:role/sender`)
  const encryptionKey = Key.fromKeyArn(stack, 'Key', `arn:aws:kms:${env.region}:${env.account}:key/shop`)
  const consumer = new OutboxConsumer(stack, 'Parcels', { handler: someFunction(stack), encryptionKey })
  consumer.grantSend(role).applyBefore(new CfnWaitConditionHandle(stack, 'Later'))

  const { DependsOn } = resourceOf(Template.fromStack(stack), 'AWS::CloudFormation::WaitConditionHandle', 'Later')
  expect(DependsOn).toEqual(expect.arrayContaining(ROLE_POLICY))
})

type GrantTo = (role: IRole, outbox: TransactionalOutbox, consumer: OutboxConsumer) => Grant

it.each<[string, GrantTo]>([
  ['outbox.grantEnqueue', (role, outbox) => outbox.grantEnqueue(role)],
  ['outbox.grantRead', (role, outbox) => outbox.grantRead(role)],
  ['outbox.grantOperate', (role, outbox) => outbox.grantOperate(role)],
  ['consumer.grantSend', (role, _, consumer) => consumer.grantSend(role)],
  ['consumer.grantOperate', (role, _, consumer) => consumer.grantOperate(role)],
  ['consumer.grantVerify', (role, _, consumer) => consumer.grantVerify(role)],
])("a resource can wait for %s, which also returns the statement of the key's policy", (_, grantTo) => {
  const stack = createStack()
  const outbox = new TransactionalOutbox(stack, 'Outbox', { encryptionKey: new Key(stack, 'Key') })
  const grant = grantTo(importRole(stack), outbox, outbox.addConsumer('Parcels', { handler: someFunction(stack) }))
  grant.applyBefore(new CfnWaitConditionHandle(stack, 'Later'))

  const { DependsOn } = resourceOf(Template.fromStack(stack), 'AWS::CloudFormation::WaitConditionHandle', 'Later')
  expect(DependsOn).toContainEqual(expect.stringMatching(/Policy/))
  expect(grant.resourceStatements.flatMap(({ actions }) => actions)).toContain('kms:Decrypt')
})
