import { CfnParameter, Duration, Stack, Stage } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { Table } from 'aws-cdk-lib/aws-dynamodb'
import { Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { expect, it } from 'vitest'
import { type AddConsumerProps, OutboxConsumer, TransactionalOutbox } from '../../../cdk/index.ts'
import { type HandlerOptions, on } from '../../../src/consumer/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { parameterOf } from '../../support/cdk/routed-functions.ts'
import { gapsOf } from '../../support/gaps.ts'

const declare = (name: string, options: HandlerOptions = {}, more = {}) => ({
  name,
  handlers: [on('placed', 'run', () => {}, options)],
  ...more,
})
const LIMITED = { rateLimit: { name: 'provider', runs: 1, perSeconds: 1 } }

function openStack(scope: Construct = createApp(), id = 'Stack') {
  const stack = new Stack(scope, id)
  const outbox = new TransactionalOutbox(stack, 'Outbox', { alarms: false, dashboard: false })
  const timed = (name: string) => someFunction(stack, `${name}Function`, { timeout: Duration.seconds(30) })
  const add = (name: string, { handler = timed(name), ...props }: Partial<AddConsumerProps>) =>
    outbox.addConsumer(name, { handler, ...props })
  const said = (): string[] => {
    Template.fromStack(stack)
    return gapsOf(stack)
  }
  return { stack, outbox, timed, add, said }
}

it('a consumer gets the OUTBOX_TABLE variable only if `emits` or `emitsEvents` is set', () => {
  const { stack, add, said } = openStack()
  const emits = ['placed']
  const consumers = [
    add('Cancels', { consumer: declare('cancels', { emits: [] }) }),
    add('Json', { consumer: JSON.parse(JSON.stringify(declare('json', { emits }))) }),
    add('Plain', { consumer: { name: 'plain', handlers: [{ name: 'run', types: ['placed'], emits }] } }),
    add('Older', { consumer: declare('older'), emitsEvents: true }),
    add('Silent', { consumer: declare('silent') }),
    add('Refusing', { consumer: declare('refusing'), emitsEvents: false }),
  ]
  expect(consumers.map(({ environment }) => 'OUTBOX_TABLE' in environment)).toEqual([
    true,
    true,
    true,
    true,
    false,
    false,
  ])
  expect(said()).toEqual([])
  const { Resources } = Template.fromStack(stack).toJSON()
  expect(['Json', 'Older'].map((id) => parameterOf(Resources, `Outbox${id}`)['emits'])).toEqual([
    { 'json/run': emits },
    undefined,
  ])
  const wrong = { name: 'wrong', handlers: [{ name: 'run', types: ['placed'], emits: 'placed' as never }] }
  expect(() => add('Wrong', { consumer: wrong })).toThrow('handlers[0].emits must be an array of types')
})

it('synthesis reports a consumer that declares `emits` but cannot write to the outbox', () => {
  const { stack, outbox, timed, add, said } = openStack()
  const emits = ['placed']
  const denied = add('Denied', { consumer: declare('denied', { emits }), emitsEvents: false })
  add('Own', { consumer: declare('own', { emits }, { outbox: {} }), emitsEvents: false })
  new OutboxConsumer(stack, 'Alone', { handler: timed('Alone'), consumer: declare('alone', { emits }) })
  outbox.addProducer(add('Producer', { consumer: declare('producer', { emits }), emitsEvents: false }).handler)
  expect(denied.environment).not.toHaveProperty('OUTBOX_TABLE')
  expect(said()).toEqual([
    expect.stringMatching(/^warning: .* denied\/run, but addConsumer has `emitsEvents: false`.* Remove `emitsEvents`/),
    expect.stringMatching(/^info: .* own\/run, /),
    expect.stringMatching(/^warning: .* alone\/run, .* Give it the prop `outbox`/),
  ])
})

it('synthesis warns when a handler emits an event type that has no route', () => {
  const { stack, outbox, add, said } = openStack()
  const emits = ['placed', 'ignored', 'routed', 'lost']
  add('Shop', { consumer: declare('shop', { emits }, { ignore: ['ignored'] }) })
  add('Own', { consumer: declare('own', { emits: ['for-workers'] }, { outbox: {} }) })
  const other = new Stack(stack.node.root, 'Other')
  const handler = someFunction(other, 'Handler', { timeout: Duration.seconds(30) })
  new OutboxConsumer(other, 'Far', { handler, outbox, consumer: declare('far', { emits: ['placed', 'far-lost'] }) })
  outbox.addRoute({ type: 'routed', to: [] })
  expect([...said(), ...gapsOf(other)]).toEqual([
    expect.stringMatching(/^warning: No route takes the type 'lost', .* of shop\/run\. .* `ignore: \['lost'\]`/),
    expect.stringMatching(/^info: No route takes the type 'for-workers', .* unless its own `outbox`/),
    expect.stringMatching(/^warning: No route takes the type 'far-lost', .* of far\/run/),
  ])
})

it.each([
  ['matches all types', 'all types'],
  ['takes its type from a CloudFormation parameter', 'a parameter'],
])('synthesis assumes that an emitted event type is routed if a route %s', (_, kind) => {
  const { stack, outbox, add, said } = openStack()
  add('Shop', { consumer: declare('shop', { emits: ['shipped'] }) })
  outbox.addRoute({ ...(kind === 'a parameter' && { type: new CfnParameter(stack, 'Type').valueAsString }), to: [] })
  expect(said()).toEqual([])
})

it('synthesis reports misconfigurations as info, not as warnings, if no handler uses `emits`', () => {
  const { stack, add, said } = openStack()
  add('Alias', { handler: someFunction(stack).addAlias('live') as never, consumer: declare('alias', LIMITED) })
  add('Ledger', { consumer: declare('ledger', LIMITED, { ledger: {} }), emitsEvents: true })
  add('Quiet', { consumer: declare('quiet', LIMITED, { ledger: {} }) })
  add('All', { handler: LambdaFunction.fromFunctionName(stack, 'Imported', 'imported') })
  expect(said()).toEqual([
    expect.stringMatching(/^info: The function of alias has no `timeout`/),
    expect.stringMatching(/^info: alias\/run, ledger\/run and quiet\/run have .* 3 times as often/),
    expect.stringMatching(/^info: The options of ledger have a `ledger`, but no `outbox`/),
    expect.stringMatching(/^info: The queue of All gets every type, also those of alias, ledger and quiet/),
  ])
})

it('synthesis accepts a consumer of all event types if it is the only receiver of its events', () => {
  const [alone, apart] = [openStack(), openStack()]
  alone.add('Only', {})
  apart.add('Shop', { source: 'shop' })
  apart.add('Billing', { source: ['billing'] })
  expect([alone.said(), apart.said()]).toEqual([[], []])
})

it('synthesis reports consumers that use the same rate limit name with different ledger tables', () => {
  const { stack, timed, add, said } = openStack()
  const { ledgerTable } = add('A', { consumer: declare('a', LIMITED) })
  add('B', {
    consumer: declare('b', LIMITED),
    ledgerTable: Table.fromTableName(stack, 'ByName', ledgerTable.tableName),
  })
  add('C', { consumer: declare('c', LIMITED), ledgerTable: Table.fromTableArn(stack, 'ByArn', ledgerTable.tableArn) })
  add('Unnamed', { consumer: declare('unnamed', { rateLimit: { runs: 1, perSeconds: 1 } }) })
  new OutboxConsumer(stack, 'D', { handler: timed('D'), consumer: declare('d', LIMITED) })
  expect(said()).toEqual([expect.stringMatching(/twice as often .* Give each consumer 1\/4 of the limit/)])
})

it('synthesis reports handlers that use the same rate limit name with different rates', () => {
  const { add, said } = openStack()
  const { ledgerTable } = add('A', { consumer: declare('a', LIMITED) })
  add('B', { consumer: declare('b', { rateLimit: { name: 'provider', runs: 100, perSeconds: 3600 } }), ledgerTable })
  expect(said()).toEqual([
    expect.stringMatching(/^info: .* is 1 in 1 s for a\/run and 100 in 3600 s for b\/run.* is busy\. Give/),
  ])
})

it('the dev and prod copies of an app can use the same rate limit name without a warning', () => {
  const app = createApp()
  const copies = [openStack(app, 'Dev'), openStack(app, 'Prod'), openStack(new Stage(app, 'Stage'))]
  for (const { add } of copies)
    add('B', {
      consumer: declare('b', LIMITED),
      ledgerTable: add('A', { consumer: declare('a', LIMITED) }).ledgerTable,
    })
  expect(copies.flatMap(({ said }) => said())).toEqual([])
})
