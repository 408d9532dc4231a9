import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { AccountRootPrincipal, Role } from 'aws-cdk-lib/aws-iam'
import { Key } from 'aws-cdk-lib/aws-kms'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { Queue } from 'aws-cdk-lib/aws-sqs'
import { describe, expect, it } from 'vitest'
import { SnsDestination, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { referencesStackOf } from '../../../cdk/stacks.ts'
import { createApp, permissionsOf, resourceOf, someFunction, synthesise } from '../../support/cdk/cdk.ts'
import { upTo } from '../../support/up-to.ts'
import { environmentOf, relayMay } from './kit.ts'

const someRole = (stack: Stack, id: string): Role => new Role(stack, id, { assumedBy: new AccountRootPrincipal() })

const destinationsIn = (template: Template): unknown =>
  JSON.parse(environmentOf(template, 'OutboxRelay')['OUTBOX_ROUTES'] ?? '')[0].to

it('the relay and the sweeper may only publish to a topic, and use its key', () => {
  const template = synthesise((stack) => {
    const to = new SnsDestination(new Topic(stack, 'News', { masterKey: new Key(stack, 'Key') }))
    new TransactionalOutbox(stack, 'Outbox', { routes: [{ to }] })
  })
  for (const name of ['Relay', 'Sweeper'])
    expect(permissionsOf(template, `Outbox${name}RoleDefaultPolicy`).filter((one) => /sns:|kms:/.test(one))).toEqual([
      'Allow kms:Decrypt, kms:GenerateDataKey on Key.Arn',
      'Allow sns:Publish on News',
    ])
  // A new policy would replace the default one, which other publishers may need.
  template.resourceCountIs('AWS::SNS::TopicPolicy', 0)
  expect(destinationsIn(template)).toEqual([{ kind: 'sns-topic', name: 'News', topicArn: 'News' }])
})

it('a topic alone gives the relay and the sweeper the bundle with its publisher', () => {
  const template = synthesise((stack) => {
    stack.node.setContext('aws:cdk:enable-asset-metadata', true)
    new TransactionalOutbox(stack, 'Outbox', { routes: [{ to: new SnsDestination(new Topic(stack, 'News')) }] })
  })
  for (const name of ['Relay', 'Sweeper'])
    expect(resourceOf(template, 'AWS::Lambda::Function', `Outbox${name}`)).toMatchObject({
      Metadata: { 'aws:asset:path': expect.stringMatching(/all-destinations$/) },
    })
})

it('a mapping is JSON text in the route, unless it is empty', () => {
  const template = synthesise((stack) => {
    const to = [
      new SqsDestination(new Queue(stack, 'A'), { attributes: { event: 'type' } }),
      new SqsDestination(new Queue(stack, 'B'), { attributes: {} }),
    ]
    new TransactionalOutbox(stack, 'Outbox', { routes: [{ to }] })
  })
  expect(destinationsIn(template)).toEqual([
    { kind: 'sqs', name: 'A', queueUrl: 'A', attributes: '{"event":"type"}' },
    { kind: 'sqs', name: 'B', queueUrl: 'B' },
  ])
})

it('synthesis checks the attributes and the subject', () => {
  const stack = new Stack(createApp(), 'Stack')
  const topic = new Topic(stack, 'News')
  const queue = new Queue(stack, 'Queue')
  const many = (count: number) => ({ attributes: Object.fromEntries(upTo(count).map((n) => [`a${n}`, 'id'])) })
  expect(() => new SnsDestination(topic, many(11))).toThrow(/at most 10 entries.*raw delivery/)
  expect(() => new SqsDestination(queue, many(9))).toThrow('at most 8 entries')
  expect(() => new SnsDestination(topic, { attributes: { outbox: 'id' } })).toThrow('is reserved')
  expect(() => new SqsDestination(queue, { attributes: { a: 'tenant' } })).toThrow('must name a field')
  expect(() => new SnsDestination(topic, { subject: 'headers.subject' })).toThrow('use headers.title')
  expect(() => new SnsDestination(queue as never)).toThrow('must be a Topic')
})

it("a stack test can replace the relay's code with inline code", () => {
  const stack = new Stack(createApp(), 'Stack')
  const { runtime } = new TransactionalOutbox(stack, 'Outbox').relay
  expect(() => someFunction(stack, 'Inline', { runtime })).not.toThrow()
})

describe.each([
  {
    kind: 'topic',
    service: 'sns',
    create: (stack: Stack, topicName?: string) =>
      new SnsDestination(new Topic(stack, 'Old', topicName ? { topicName, masterKey: new Key(stack, 'Key') } : {})),
    fromArn: (stack: Stack, arn: string) => new SnsDestination(Topic.fromTopicArn(stack, 'Imported', arn)),
  },
  {
    kind: 'queue',
    service: 'sqs',
    create: (stack: Stack, queueName?: string) =>
      new SqsDestination(
        new Queue(stack, 'Old', queueName ? { queueName, encryptionMasterKey: new Key(stack, 'Key') } : {}),
      ),
    fromArn: (stack: Stack, arn: string) => new SqsDestination(Queue.fromQueueArn(stack, 'Imported', arn)),
  },
])("a $kind in a producer's stack", ({ kind, service, create, fromArn }) => {
  const CURES = new RegExp(`To keep a deployed ${kind}, import it .* outbox in the stack .* For a new ${kind}, .*Name`)
  const open = () => {
    const app = createApp()
    const shop = new Stack(app, 'Shop')
    const events = new Stack(app, 'Events')
    const outbox = new TransactionalOutbox(events, 'Outbox', { alarms: false, dashboard: false })
    return { app, shop, events, outbox, addProducer: () => outbox.addProducer(someFunction(shop)) }
  }

  it('gets an error that first names the cures that keep it, and the import works', () => {
    const { shop, events, outbox, addProducer } = open()
    addProducer()
    expect(() => outbox.addRoute({ to: create(shop) })).toThrow(CURES)
    const arn = `arn:aws:${service}:eu-west-1:111111111111:Shop-Old-1A2B`
    outbox.addRoute({ to: fromArn(events, arn) })
    expect(relayMay(Template.fromStack(events)).join()).toContain(arn)
  })

  it('is addressed by its fixed name, and its own stack grants its key', () => {
    const { shop, events, outbox, addProducer } = open()
    addProducer()
    outbox.addRoute({ to: create(shop, 'fixed') })
    expect(relayMay(Template.fromStack(events)).join()).toContain(`:${service}:AWS::Region:AWS::AccountId:fixed`)
    const PolicyDocument = { Statement: [{ Action: ['kms:Decrypt', 'kms:GenerateDataKey'] }] }
    Template.fromStack(shop).resourcePropertiesCountIs('AWS::IAM::Policy', { PolicyDocument }, 2)
  })

  it.each([
    [undefined, CURES],
    ['fixed', /Add its route after/],
  ])('with the name %s gets a cure if its route is added before the producer', (name, cure) => {
    const { app, shop, outbox, addProducer } = open()
    outbox.addRoute({ to: create(shop, name) })
    addProducer()
    expect(() => app.synth()).toThrow(cure)
  })

  it('is referenced as usual if that stack has only a consumer, and roles that keep no grant', () => {
    const { app, shop, outbox } = open()
    outbox.addRoute({ to: create(shop) })
    outbox.grantEnqueue(someRole(shop, 'Immutable').withoutPolicyUpdates())
    const stripped = someRole(shop, 'Stripped')
    outbox.grantEnqueue(stripped)
    stripped.node.tryRemoveChild('DefaultPolicy')
    outbox.addConsumer('Shipping', { handler: someFunction(shop) })
    expect(() => app.synth()).not.toThrow()
  })
})

it('a grant to another account does not count as a reference between the stacks', () => {
  const app = createApp()
  const shop = new Stack(app, 'Shop', { env: { account: '111111111111' } })
  const events = new Stack(app, 'Events', { env: { account: '222222222222' } })
  new TransactionalOutbox(events, 'Outbox', { tableName: 'outbox' }).grantEnqueue(someRole(shop, 'Role'))
  expect(referencesStackOf(shop, events)).toBe(false)
})
