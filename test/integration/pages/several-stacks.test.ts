import { join } from 'node:path'
import { NestedStack, Stack } from 'aws-cdk-lib'
import { Match, Template } from 'aws-cdk-lib/assertions'
import { EventBus, type IEventBus, Rule } from 'aws-cdk-lib/aws-events'
import { AccountRootPrincipal, Role } from 'aws-cdk-lib/aws-iam'
import { Topic } from 'aws-cdk-lib/aws-sns'
import { expect, it } from 'vitest'
import { EventBridgeDestination, OutboxConsumer, SqsDestination, TransactionalOutbox } from '../../../cdk/index.ts'
import { on } from '../../../src/consumer/index.ts'
import {
  createApp,
  permissionsOf,
  resourceOf,
  resourcesOf,
  someFunction,
  statementsIn,
  synthesise,
  textOf,
} from '../../support/cdk/cdk.ts'
import { checkCycles } from '../../support/cdk/cycles.ts'
import { environmentOf, relayMay, triggersOf } from '../cdk/kit.ts'
import { writePage } from './open-page.ts'
import { synthesizeApp } from './synthesize-app.ts'

const PAGE = 'docs/guides/several-stacks.md'
const SHOP = '111111111111'
const SHIPPING = '222222222222'
const region = 'eu-central-1'
const folder = await writePage(PAGE)

const countTables = (stack: Stack): number =>
  Object.keys(resourcesOf(Template.fromStack(stack), 'AWS::DynamoDB::GlobalTable')).length

function createStacks(shippingAccount: string) {
  const app = createApp()
  const shop = new Stack(app, 'Shop', { env: { account: SHOP, region } })
  return { shop, shipping: new Stack(app, 'Shipping', { env: { account: shippingAccount, region } }) }
}

it("the guide's sample connects a consumer in another stack to the outbox", async () => {
  const files = { 'src/place-order.ts': '', 'src/charge-order.ts': '' }
  const template = await synthesizeApp(PAGE, 'app.ts', files)
  const { QueueName } = resourceOf(template('Billing'), 'AWS::SQS::Queue', 'BillingQueue').Properties
  expect(relayMay(template('Shop'))).toContainEqual(expect.stringMatching(`^Allow sqs:SendMessage on .*:${QueueName}`))
  expect(triggersOf(template('Billing'))).toEqual(['OutboxConsumersBillingQueue.Arn → ChargeOrder'])
  template('Billing').allResourcesProperties('AWS::CloudWatch::Alarm', { AlarmActions: [Match.anyValue()] })
  expect(environmentOf(template('Billing'), 'ChargeOrder')['OUTBOX_TABLE']).toContain('OutboxTable')
})

const handling = (...types: string[]) => ({ name: 'billing', handlers: [on(types, 'charge', () => {})] })

it.each([
  ['is verified deploys first', false, true, ['Shop']],
  ['publishes events deploys first', true, false, ['Shop']],
  ['only reads events, without a verifier, leaves out', false, false, []],
])("the routes are in the outbox's stack, which a consumer that %s", (_, emitsEvents, verify, dependencies) => {
  const { shop, shipping } = createStacks(SHOP)
  const props = { handler: someFunction(shipping), consumer: handling('order.rated'), emitsEvents }
  new TransactionalOutbox(shop, 'Outbox', { verify }).addConsumer('Billing', props)
  expect(environmentOf(Template.fromStack(shop), 'OutboxRelay')['OUTBOX_ROUTES']).toContain('order.rated')
  expect(shipping.dependencies.map(({ stackName }) => stackName)).toEqual(dependencies)
})

it("a rule in another stack gets a new type only from that stack, which the outbox's deployment leaves out", () => {
  const { shop, shipping } = createStacks(SHOP)
  const eventBus = new EventBus(shop, 'Bus') as IEventBus
  new TransactionalOutbox(shop, 'Outbox').addRoute({ source: 'shop', to: new EventBridgeDestination(eventBus) })
  const props = { handler: someFunction(shipping), consumer: handling('order.rated'), fifo: false }
  const detailType = new OutboxConsumer(shipping, 'Consumer', props).handledTypes()
  new Rule(shipping, 'Rule', { eventBus, eventPattern: { detailType } })
  const EventPattern = { 'detail-type': ['order.rated'] }
  Template.fromStack(shipping).hasResourceProperties('AWS::Events::Rule', { EventPattern })
  expect(JSON.stringify(Template.fromStack(shop))).not.toContain('order.rated')
  expect(shop.dependencies).toEqual([])
})

type Place = 'outbox' | 'consumer' | 'third' | 'parent'
type Layout = 'addConsumer' | 'consumer first' | 'consumer first, nested' | 'nested in the outbox' | 'both nested'

/** Synthesizes an app whose operator's role is in `place`. */
function grantIn(place: Place, layout: Layout) {
  const app = createApp()
  const shop = new Stack(app, 'Shop')
  const home = layout === 'both nested' ? new NestedStack(shop, 'Events') : shop
  const parent = layout === 'consumer first, nested' ? new Stack(app, 'Finance') : shop
  const billing = layout.includes('nested') ? new NestedStack(parent, 'Billing') : new Stack(app, 'Billing')
  const outbox = new TransactionalOutbox(home, 'Outbox')
  const handler = someFunction(billing)
  const isFirst = layout.startsWith('consumer first')
  const consumer = isFirst
    ? new OutboxConsumer(billing, 'Consumer', { handler })
    : outbox.addConsumer('Billing', { handler, emitsEvents: true })
  if (isFirst) outbox.addRoute({ source: 'shop', to: new SqsDestination(consumer.queue) })
  const scope = { outbox: home, consumer: billing, third: new Stack(app, 'Operators'), parent }[place]
  const role = new Role(scope, 'OnCall', { assumedBy: new AccountRootPrincipal() })
  outbox.grantOperate(role)
  consumer.grantOperate(role)
  checkCycles(app.synth().directory)
}

it.each([
  ['third', 'addConsumer'],
  ['third', 'consumer first'],
  ['third', 'consumer first, nested'],
  ['parent', 'nested in the outbox'],
  ['parent', 'both nested'],
] as const)("the operator's role closes no cycle in the %s stack (%s)", (place, layout) => {
  expect(() => grantIn(place, layout)).not.toThrow()
})

it.each([
  ['outbox', 'addConsumer'],
  ['consumer', 'consumer first'],
  ['parent', 'consumer first, nested'],
  ['outbox', 'both nested'],
] as const)("control: the operator's role closes a cycle in the stack of the %s (%s)", (place, layout) => {
  expect(() => grantIn(place, layout)).toThrow(/cycl|circular/i)
})

it("the guide's two-stack sample lets a consumer's stack be deployed before the outbox's stack", async () => {
  const { connect } = await import(join(folder, 'two-stacks.ts'))
  const { shop, shipping } = createStacks(SHOP)
  connect(new TransactionalOutbox(shop, 'Outbox'), shipping, someFunction(shipping), new Topic(shipping, 'Alarms'))
  const template = Template.fromStack(shop)
  expect(relayMay(template)).toContainEqual(expect.stringMatching(/^Allow sqs:SendMessage on .*ConsumerQueue/))
  expect(JSON.stringify(resourcesOf(template, 'AWS::CloudWatch::Dashboard'))).toContain('Consumer: dead letters')
  expect(shop.dependencies).toEqual([shipping])
})

it.each([
  ['in the parent', false, [2, 0]],
  ['in a nested stack of its own', true, [0, 1]],
])("with the outbox %s, a nested function's ledger goes where the guide says", async (_, isNested, tables) => {
  const { payments } = await import(join(folder, 'consumers.ts'))
  const parent = new Stack(createApp(), 'Shop')
  const outbox = new TransactionalOutbox(isNested ? new NestedStack(parent, 'Outbox') : parent, 'Outbox')
  const billing = new NestedStack(parent, 'Billing')
  outbox.addConsumer('Billing', { handler: someFunction(billing), consumer: payments })
  expect([parent, billing].map(countTables)).toEqual(tables)
})

it("a consumer that you create in a nested stack keeps its ledger out of the outbox's stack", async () => {
  const { connect } = await import(join(folder, 'two-stacks.ts'))
  const parent = new Stack(createApp(), 'Shop')
  const shipping = new NestedStack(parent, 'Shipping')
  connect(new TransactionalOutbox(parent, 'Outbox'), shipping, someFunction(shipping), new Topic(parent, 'Alarms'))
  expect([parent, shipping].map(countTables)).toEqual([1, 1])
})

it("the guide's cross-account sample lets the relay send to a consumer's queue in another account", async () => {
  const { addConsumer } = await import(join(folder, 'shipping-stack.ts'))
  const { addShipping } = await import(join(folder, 'shop-stack.ts'))
  const { shop, shipping } = createStacks(SHIPPING)
  addConsumer(shipping, someFunction(shipping))
  addShipping(shop, new TransactionalOutbox(shop, 'Outbox'))
  const policy = resourceOf(Template.fromStack(shipping), 'AWS::SQS::QueuePolicy', 'ConsumerQueuePolicy')
  const allowed = statementsIn(policy).find(({ Action }) => Action === 'sqs:SendMessage')
  expect(textOf(allowed?.Principal)).toContain(`:iam::${SHOP}:root`)
  const template = Template.fromStack(shop)
  expect(relayMay(template)).toContain(`Allow sqs:SendMessage on arn:aws:sqs:${region}:${SHIPPING}:shipping.fifo`)
  expect(environmentOf(template, 'OutboxRelay')['OUTBOX_ROUTES']).toContain(`/${SHIPPING}/shipping.fifo"`)
})

it("the guide's sample lets a function in another CDK app write events to the outbox", async () => {
  const { addWriter } = await import(join(folder, 'website-stack.ts'))
  const template = synthesise((stack) => addWriter(stack, someFunction(stack)))
  expect(environmentOf(template, 'Handler')).toEqual({ OUTBOX_TABLE: 'shop-outbox' })
  expect(permissionsOf(template, 'HandlerServiceRoleDefaultPolicy')).toEqual([
    expect.stringMatching(/dynamodb:PutItem.*:table\/shop-outbox$/),
  ])
})

it('the sample global table can serve as the outbox table in a replica Region', async () => {
  const { createGlobalTable } = await import(join(folder, 'global-table.ts'))
  const { createOutbox } = await import(join(folder, 'frankfurt.ts'))
  const tableOf = (template: Template) => {
    const [table] = Object.values(resourcesOf(template, 'AWS::DynamoDB::GlobalTable'))
    const { AttributeDefinitions, KeySchema, GlobalSecondaryIndexes, TimeToLiveSpecification } = table?.Properties ?? {}
    return { AttributeDefinitions, KeySchema, GlobalSecondaryIndexes, TimeToLiveSpecification }
  }
  const withConsumer = (create: (stack: Stack) => TransactionalOutbox) => {
    const build = (stack: Stack) => create(stack).addConsumer('Orders', { handler: someFunction(stack) })
    return synthesise(build, { env: { account: SHOP, region } })
  }
  const own = withConsumer((stack) => new TransactionalOutbox(stack, 'Outbox'))
  const global = synthesise(createGlobalTable, { env: { region: 'eu-west-1' } })
  expect(tableOf(global)).toEqual(tableOf(own))
  const frankfurt = withConsumer(createOutbox)
  const stream = /^Allow .*dynamodb:GetRecords.* on arn:aws:dynamodb:eu-central-1:\d+:table\/outbox\/stream\/\*$/
  expect(relayMay(frankfurt)).toContainEqual(expect.stringMatching(stream))
  expect(triggersOf(frankfurt)).toContainEqual(expect.stringMatching(/^arn:.*\/stream\/2027.* → OutboxRelay$/))
})
