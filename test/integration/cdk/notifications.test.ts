import { Aspects, Fn, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { CfnAlarm } from 'aws-cdk-lib/aws-cloudwatch'
import { ServicePrincipal } from 'aws-cdk-lib/aws-iam'
import { Alias, Key } from 'aws-cdk-lib/aws-kms'
import { type ITopic, Topic, TopicPolicy, type TopicProps } from 'aws-cdk-lib/aws-sns'
import { expect, it } from 'vitest'
import {
  OutboxConsumer,
  SqsDestination,
  TransactionalOutbox,
  type TransactionalOutboxProps,
} from '../../../cdk/index.ts'
import { createApp, resourcesOf, someFunction, statementsIn } from '../../support/cdk/cdk.ts'

const CLOUDWATCH = { Service: 'cloudwatch.amazonaws.com' }

function createShop(props: (stack: Stack) => TopicProps = () => ({})) {
  const app = createApp()
  const shop = new Stack(app, 'Shop')
  const topic = new Topic(shop, 'Pager', props(shop)) as ITopic
  const outbox = new TransactionalOutbox(shop, 'Outbox', { alarms: { topic } })
  outbox.addConsumer('Orders', { handler: someFunction(shop) })
  return { app, shop, topic, outbox }
}

const policiesOf = (stack: Stack) =>
  Object.values(resourcesOf(Template.fromStack(stack), 'AWS::SNS::TopicPolicy')).map(statementsIn)
const warnings = (stack: Stack, text: string) =>
  Annotations.fromStack(stack).findWarning('*', Match.stringLikeRegexp(text))

it('the outbox adds no topic policy to an alarm topic that uses the default SNS policy', () => {
  expect(policiesOf(createShop().shop)).toEqual([])
})

it.each<[string, TopicProps, (topic: ITopic) => unknown]>([
  ['the `enforceSSL` prop', { enforceSSL: true }, () => {}],
  [
    'a `grantPublish` call for another service',
    {},
    (topic) => topic.grantPublish(new ServicePrincipal('budgets.amazonaws.com')),
  ],
  ['a policy of its own', {}, (topic) => new TopicPolicy(topic.stack, 'Own', { topics: [topic], enforceSSL: true })],
])('the outbox lets CloudWatch publish to an alarm topic that has %s', (_, props, later) => {
  const { shop, topic } = createShop(() => props)
  later(topic)
  const Condition = { StringEquals: { 'aws:SourceAccount': { Ref: 'AWS::AccountId' } } }
  expect(policiesOf(shop)).toMatchObject([
    [{ Action: 'sns:Publish' }, { Effect: 'Allow', Action: 'sns:Publish', Principal: CLOUDWATCH, Condition }],
  ])
})

it('the outbox allows CloudWatch to use the KMS key of the alarm topic', () => {
  const { shop } = createShop((stack) => ({ masterKey: new Key(stack, 'Key') }))
  const allowed = Match.objectLike({ Principal: CLOUDWATCH, Action: ['kms:Decrypt', 'kms:GenerateDataKey*'] })
  Template.fromStack(shop).hasResourceProperties('AWS::KMS::Key', {
    KeyPolicy: { Statement: Match.arrayWith([allowed]) },
  })
  expect(warnings(shop, 'may not reach')).toEqual([])
})

it('synthesis warns if the alarm topic is encrypted with the AWS managed KMS key', () => {
  const { shop } = createShop((stack) => ({ masterKey: Alias.fromAliasName(stack, 'Key', 'alias/aws/sns') }))
  expect(warnings(shop, 'alias/aws/sns never does')).not.toEqual([])
})

it("a cross-stack consumer's alarms notify the outbox's SNS topic, unless that creates a cycle", () => {
  const { app, outbox } = createShop()
  const [added, writing, routed] = [new Stack(app, 'Added'), new Stack(app, 'Writing'), new Stack(app, 'Routed')]
  outbox.addConsumer('Added', { handler: someFunction(added) })
  const writer = new OutboxConsumer(writing, 'C', { handler: someFunction(writing), outbox, queueName: 'w.fifo' })
  outbox.addRoute({ to: new SqsDestination(writer.queue, { name: 'writer' }) })
  outbox.addRoute({ to: new SqsDestination(new OutboxConsumer(routed, 'C', { handler: someFunction(routed) }).queue) })
  for (const stack of [added, writing]) {
    Template.fromStack(stack).allResourcesProperties('AWS::CloudWatch::Alarm', { AlarmActions: [Match.anyValue()] })
    expect(warnings(stack, 'notify no one')).toEqual([])
  }
  expect(warnings(routed, 'notify no one')).toHaveLength(1)
})

const PAGER = 'arn:aws:sns:eu-central-1:111111111111:pager'

function stackWith(outboxes: Record<string, TransactionalOutboxProps>): Stack {
  const stack = new Stack(createApp(), 'Shop')
  for (const [id, props] of Object.entries(outboxes))
    new TransactionalOutbox(stack, id, props).addConsumer('Orders', { handler: someFunction(stack, `${id}Function`) })
  return stack
}

const withoutActions = (stack: Stack): string[] =>
  Annotations.fromStack(stack)
    .findInfo('*', Match.stringLikeRegexp('No alarm of this outbox has an action'))
    .map(({ id }) => id)

it('informs once for each outbox whose alarms have no action, and passes `cdk synth --strict`', () => {
  const stack = stackWith({ First: {}, Second: {}, Unwatched: { alarms: false } })

  expect(withoutActions(stack).sort()).toEqual(['/Shop/First', '/Shop/Second'])
  expect(warnings(stack, '.')).toEqual([])
  expect(JSON.stringify(Template.fromStack(stack).toJSON())).not.toContain('No alarm of this outbox')
})

it.each<[string, (alarm: CfnAlarm) => unknown]>([
  ['a property', (alarm) => Object.assign(alarm, { alarmActions: [PAGER] })],
  ['an override', (alarm) => alarm.addPropertyOverride('AlarmActions', [PAGER])],
  ['a token', (alarm) => Object.assign(alarm, { alarmActions: Fn.split(',', Fn.importValue('pagers')) })],
])('says nothing if an aspect gives one alarm an action with %s', (_, addAction) => {
  const stack = stackWith({ Outbox: {} })

  Aspects.of(stack).add({
    visit: (node) => {
      if (node instanceof CfnAlarm && node.node.path.includes('OldestPending')) addAction(node)
    },
  })

  expect(withoutActions(stack)).toEqual([])
})

it('informs only at the outbox if a consumer is in another stack, and one topic then serves both', () => {
  const createStacks = (hasTopic: boolean): Stack[] => {
    const app = createApp()
    const shop = new Stack(app, 'Shop')
    const mail = new Stack(app, 'Mail')
    const alarms = hasTopic ? { topic: new Topic(shop, 'Pager') as ITopic } : {}
    new TransactionalOutbox(shop, 'Outbox', { alarms }).addConsumer('Mail', { handler: someFunction(mail) })
    return [shop, mail]
  }

  expect(createStacks(false).flatMap(withoutActions)).toEqual(['/Shop/Outbox'])

  for (const stack of createStacks(true)) {
    expect([...withoutActions(stack), ...warnings(stack, '.')]).toEqual([])
    Template.fromStack(stack).allResourcesProperties('AWS::CloudWatch::Alarm', { AlarmActions: [Match.anyValue()] })
  }
})
