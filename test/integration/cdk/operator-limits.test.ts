import { Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { AccountRootPrincipal, Grant, Group, type IGrantable, Role, User } from 'aws-cdk-lib/aws-iam'
import { Alias, Key } from 'aws-cdk-lib/aws-kms'
import { describe, expect, it } from 'vitest'
import { TransactionalOutbox } from '../../../cdk/index.ts'
import { withinPolicyLimits } from '../../../cdk/operator-policies.ts'
import { createApp, type Resource, someFunction, statementsIn, textOf } from '../../support/cdk/cdk.ts'

const env = { account: '111111111111', region: 'ap-southeast-2' }
const FULL = Match.stringLikeRegexp('Divide the consumers among several roles')

/**
 * Creates an outbox with the given number of consumers. The app has no CDK feature flags, so the CDK does not merge IAM
 * statements.
 */
function createShop(consumers: number, ownKeys = 0) {
  const stack = new Stack(createApp({ context: false }), 'Shop', { env })
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
  const all = Array.from({ length: consumers }, (_, n) =>
    outbox.addConsumer(`C${n}`, {
      handler: someFunction(stack, `Handler${n}`),
      ...(n < ownKeys && { encryptionKey: new Key(stack, `Key${n}`) }),
    }),
  )
  const operate = (grantee: IGrantable) => {
    for (const part of [outbox, ...all]) part.grantOperate(grantee)
  }
  return { stack, operate }
}

/** Returns the inline and managed policies whose logical id starts with `id`. */
function policiesOf(template: Template, id: string) {
  const of = (type: string) =>
    Object.entries(template.findResources(type)).flatMap(([name, policy]) =>
      name.startsWith(id) ? [policy as Resource] : [],
    )
  return { inline: of('AWS::IAM::Policy'), managed: of('AWS::IAM::ManagedPolicy') }
}

/**
 * Estimates the deployed length of a policy document. Each `Ref` or `Fn::GetAtt` counts as 150 characters, as in the
 * CDK's own estimate.
 */
function lengthOf({ Properties }: Resource): number {
  const deployed = (_: string, value: unknown): unknown => {
    const { Ref, 'Fn::GetAtt': attribute, 'Fn::Join': join } = Object(value)
    if (join) return join[1].map((part: unknown) => deployed('', part)).join('')
    if (Ref === 'AWS::Partition') return 'aws-us-gov'
    return Ref || attribute ? 'x'.repeat(150) : value
  }
  return JSON.stringify(Properties['PolicyDocument'], deployed).length
}

function permissionsIn(template: Template, id: string): readonly string[] {
  const statements = Object.values(policiesOf(template, id)).flat().flatMap(statementsIn)
  const all = statements.flatMap(({ Action, Resource }) =>
    [Action].flat().flatMap((action) => [Resource].flat().map((arn) => `${action} on ${textOf(arn)}`)),
  )
  return [...new Set(all)].sort()
}

describe('grantOperate for 25 consumers', () => {
  let shop: { stack: Stack; template: Template } | undefined
  const synthesize = () => {
    const { stack, operate } = createShop(25, 3)
    operate(new Role(stack, 'Created', { assumedBy: new AccountRootPrincipal() }))
    operate(new Group(stack, 'Team'))
    operate(Group.fromGroupName(stack, 'OtherTeam', 'others'))
    operate(Role.fromRoleName(stack, 'OnCall', 'on-call'))
    operate(new User(stack, 'Ann'))
    operate(Role.fromRoleName(stack, 'Fixed', 'fixed', { mutable: false }))
    return { stack, template: Template.fromStack(stack) }
  }
  const get = () => {
    shop ??= synthesize()
    return shop
  }

  it.each([
    ['a new group', 'Team', 5120, 'Groups'],
    ['an imported group', 'OtherTeam', 5120, 'Groups'],
    ['an imported role', 'OnCall', 10_240, 'Roles'],
    ['a user', 'Ann', 2048, 'Users'],
  ])("stays within IAM's policy size limits for %s", (_, id, inlineLimit, attachedTo) => {
    const { template } = get()
    const { inline, managed } = policiesOf(template, id)
    expect(inline.map(lengthOf).reduce((sum, length) => sum + length)).toBeLessThan(inlineLimit)
    expect(Math.max(...managed.map(lengthOf))).toBeLessThanOrEqual(6144)
    expect(managed.length).toBeLessThanOrEqual(8)
    for (const { Properties } of managed) expect(Properties[attachedTo]).toEqual(inline[0]?.Properties[attachedTo])
    expect(permissionsIn(template, id)).toEqual(permissionsIn(template, 'Created'))
  })

  it('attaches nothing to an immutable role, and does not warn', () => {
    expect(policiesOf(get().template, 'Fixed')).toEqual({ inline: [], managed: [] })
    Annotations.fromStack(get().stack).hasNoWarning('*', FULL)
  })
})

it('grantOperate adds no managed policy to an imported role if there is only one consumer', () => {
  const { stack, operate } = createShop(1)
  operate(Role.fromRoleName(stack, 'OnCall', 'on-call'))
  expect(policiesOf(Template.fromStack(stack), 'OnCall').managed).toEqual([])
})

it("grantOperate warns if several imports of one role together exceed IAM's policy limits", () => {
  const { stack, operate } = createShop(4)
  for (let n = 0; n < 7; n++) operate(Role.fromRoleName(stack, `OnCall${n}`, 'on-call'))
  Annotations.fromStack(stack).hasWarning('*', FULL)
})

it('grantOperate creates no dependency cycle for a consumer function with an imported role', () => {
  const stack = new Stack(createApp(), 'Shop')
  const handler = someFunction(stack, 'Handler', { role: Role.fromRoleName(stack, 'Shared', 'shared') })
  new TransactionalOutbox(stack, 'Outbox').addConsumer('Orders', { handler }).grantOperate(handler)
  expect(permissionsIn(Template.fromStack(stack), 'Shared')).toContain(
    'sqs:SetQueueAttributes on OutboxOrdersQueue.Arn',
  )
})

it('grantOperate restricts access to a KMS key imported by alias with an IAM condition on that alias', () => {
  const stack = new Stack(createApp(), 'Shop', { env })
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
  const team = new Group(stack, 'Team')
  for (const id of ['a', 'b']) {
    const encryptionKey = Alias.fromAliasName(stack, `${id}Key`, `alias/${id}`)
    outbox.addConsumer(id, { handler: someFunction(stack, id), encryptionKey }).grantOperate(team)
  }
  const statements = Object.values(policiesOf(Template.fromStack(stack), 'Team'))
    .flat()
    .flatMap(statementsIn)
  const onKeys = statements.filter(({ Action }) => String(Action).includes('kms:'))
  const aliases = onKeys.map(({ Condition }) => /alias\/\w/.exec(JSON.stringify(Condition))?.[0])
  expect(new Set(aliases)).toEqual(new Set(['alias/a', 'alias/b']))
})

it('reading reserved concurrency moves no grant out of the policy in which earlier releases have deployed it', () => {
  const overflowWith = (actions: string[]) => {
    const stack = new Stack(createApp({ context: false }), 'Shop', { env })
    const grantee = withinPolicyLimits(new User(stack, 'Ann'))
    Grant.addToPrincipal({ grantee, actions: ['lambda:GetAccountSettings', ...actions], resourceArns: ['*'] })
    const resourceArns = Array.from({ length: 100 }, (_, n) => `arn:aws:sqs:::${n}`)
    Grant.addToPrincipal({ grantee, actions: ['sqs:SendMessage'], resourceArns })
    return policiesOf(Template.fromStack(stack), 'Ann').managed
  }
  const released = overflowWith([])
  expect(released).toHaveLength(1)
  expect(overflowWith(['lambda:GetFunctionConcurrency'])).toEqual(released)
})
