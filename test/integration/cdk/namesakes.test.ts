import { Duration, RemovalPolicy, Stack } from 'aws-cdk-lib'
import { Annotations, Match, Template } from 'aws-cdk-lib/assertions'
import { Table } from 'aws-cdk-lib/aws-dynamodb'
import { Key } from 'aws-cdk-lib/aws-kms'
import type { CfnEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import { expect, it } from 'vitest'
import { type AddConsumerProps, OutboxConsumer, TransactionalOutbox } from '../../../cdk/index.ts'
import { on } from '../../../src/consumer/index.ts'
import { createApp, resourcesOf, someFunction, textOf } from '../../support/cdk/cdk.ts'

const [charge, confirm] = [on('order.placed', 'charge', () => {}), on('order.placed', 'confirm', () => {})]
const shop = { name: 'shop', handlers: [charge, confirm] }
const moving = { name: 'shop', handlers: [confirm] }

function openStack(dashboard = false) {
  const app = createApp()
  const env = { account: '111111111111', region: 'eu-central-1' }
  const stack = new Stack(app, 'Stack', { env })
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard })
  const add = (id: string, props: Omit<AddConsumerProps, 'handler'>, scope: Stack = stack) =>
    outbox.addConsumer(id, { handler: someFunction(scope, `${id}Function`), ...props })
  const imported = (name: string) => Table.fromTableName(stack, `Table-${stack.node.children.length}`, name)
  return { app, stack, add, imported, otherStack: () => new Stack(app, 'Other', { env }) }
}

const textsOf = (stack: Stack, type: string, property: string): string =>
  Object.values(resourcesOf(Template.fromStack(stack), type))
    .map(({ Properties }) => textOf(Properties[property]))
    .join()
const listedIn = (stack: Stack): unknown[] =>
  Array.from(textsOf(stack, 'AWS::SSM::Parameter', 'Value').matchAll(/"consumer","name":"(.*?)"/g), ([, name]) => name)
const warningsOf = (stack: Stack): string[] =>
  Annotations.fromStack(stack)
    .findWarning('*', Match.stringLikeRegexp('dynamodb-outbox:'))
    .map(({ entry }) => String(entry.data))

it('accepts two consumers with one name and ledger, and lists the second under its construct id', () => {
  const { stack, add } = openStack(true)
  const { ledgerTable } = add('Shop', { consumer: shop })
  add('Mail', { consumer: moving, ledgerTable })
  expect(listedIn(stack)).toEqual(['shop', 'Mail'])
  expect(warningsOf(stack)).toEqual([])
  expect(textsOf(stack, 'AWS::CloudWatch::Dashboard', 'DashboardBody')).toContain('Shop and Mail: outcomes')
})

it('accepts them in two stacks', () => {
  const { stack, add, otherStack } = openStack(true)
  const other = otherStack()
  add('Mail', { consumer: moving, ledgerTable: add('Shop', { consumer: shop }).ledgerTable }, other)
  expect([listedIn(stack), listedIn(other)]).toEqual([['shop'], ['Mail']])
})

it('trusts an imported ledger, and leaves the name to the consumer that has created it', () => {
  const { stack, add, imported } = openStack()
  add('shop', { consumer: moving, ledgerTable: imported('generated-name') })
  add('Old', { consumer: shop })
  expect(listedIn(stack)).toEqual(['Stack-Outbox-shop', 'shop'])
})

it.each<[string, string | undefined, string | undefined]>([
  ['each has its own ledger', undefined, undefined],
  ['they import different tables', 'one', 'other'],
])('rejects one name in two consumers if %s', (_, ...tables) => {
  const { app, add, imported } = openStack()
  for (const [n, name] of tables.entries())
    add(`C${n}`, { consumer: shop, ...(name && { ledgerTable: imported(name) }) })
  expect(() => app.synth()).toThrow(
    /have the same name, "shop", but different ledgers.* the deployed one's `ledgerTable`/,
  )
})

it('rejects one name on one ledger unless both consumers are declared', () => {
  const { app, add } = openStack()
  add('Mail', { consumerName: 'shop', ledgerTable: add('Shop', { consumer: shop }).ledgerTable })
  expect(() => app.synth()).toThrow('give both the prop `consumer`')
})

it('keeps the name of a consumer in each environment of an app', () => {
  const app = createApp()
  const stacks = ['Dev', 'Prod'].map((id) => new Stack(app, id))
  for (const stack of stacks) {
    const ledgerTable = Table.fromTableName(stack, 'Ledger', 'ledger')
    new OutboxConsumer(stack, 'Shop', { handler: someFunction(stack), consumer: shop, ledgerTable })
  }
  expect(stacks.map(listedIn)).toEqual([['shop'], ['shop']])
})

it('warns of settings that would spoil a move, until the move is over', () => {
  const warningsWith = (handlers: typeof shop.handlers): string[] => {
    const { stack, add, imported } = openStack()
    const settings = { source: 'shop', ledgerRetention: Duration.days(60), encryptionKey: new Key(stack, 'Key') }
    add('Shop', { consumer: { ...shop, handlers }, ...settings, removalPolicy: RemovalPolicy.DESTROY })
    add('Mail', { consumer: moving, ledgerTable: imported('generated-name'), fifo: false })
    return warningsOf(stack)
  }
  expect(warningsWith([confirm])).toEqual([
    expect.stringContaining("differs in `source`, `fifo`, `ledgerRetention`, the ledger's `encryptionKey`."),
    expect.stringContaining('whose ledger is deleted with it'),
  ])
  expect(warningsWith([charge])).toEqual([])
})

/** Adds a twin of the consumer `shop` with other settings, which 0.7.0 could deploy too. */
function addTwin(kind: 'behind a topic' | 'of a second outbox') {
  const { stack, add } = openStack()
  const { ledgerTable } = add('Shop', { consumer: shop, source: 'shop', removalPolicy: RemovalPolicy.DESTROY })
  const props = { handler: someFunction(stack, 'TwinFunction'), consumer: shop, ledgerTable, fifo: false }
  const twin =
    kind === 'behind a topic'
      ? new OutboxConsumer(stack, 'Twin', props)
      : new TransactionalOutbox(stack, 'Second', { alarms: false, dashboard: false }).addConsumer('Twin', props)
  return { stack, twin }
}

it.each(['behind a topic', 'of a second outbox'] as const)('a twin %s keeps its name, and gets no warning', (kind) => {
  const { stack } = addTwin(kind)
  expect(listedIn(stack)).toEqual(['shop', 'shop'])
  expect(warningsOf(stack)).toEqual([])
})

it('warns of the settings of a twin behind a topic while its mapping is disabled', () => {
  const { stack, twin } = addTwin('behind a topic')
  const mapping = twin.mapping.node.defaultChild as CfnEventSourceMapping
  mapping.enabled = false
  expect(warningsOf(stack)).toContainEqual(expect.stringContaining('but differs in `fifo`.'))
})
