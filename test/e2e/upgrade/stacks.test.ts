import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { User } from 'aws-cdk-lib/aws-iam'
import { expect, it, vi } from 'vitest'
import { type VerifyOptions, verify } from '../../../src/ops/index.ts'
import { createApp, type Resource, someFunction } from '../../support/cdk/cdk.ts'
import { grantedTo, neededFor } from '../../support/cdk/policies.ts'
import { HOUR } from '../../support/durations.ts'
import { LAST_RELEASE, load, type Release } from '../../support/project/released.ts'
import { commandName } from '../../support/services/fast-client.ts'
import { stackOf, templateStackOf } from './stack.ts'
import { createWorld, order } from './world.ts'

function idsIn(stack: Stack): string[] {
  return Object.entries<Resource>(Template.fromStack(stack).toJSON()['Resources']).map(
    ([id, { Type }]) => `${Type} ${id}`,
  )
}

it('every resource of the last release keeps its logical id', async () => {
  const idsOf = async (version: Release | 'main'): Promise<string[]> => {
    const stack = await stackOf(version)
    return [stack, stack.node.findChild('Inner') as Stack].flatMap(idsIn)
  }
  const [old, now] = [await idsOf(LAST_RELEASE), await idsOf('main')]
  expect(old.length).toBeGreaterThan(30)
  expect(old.filter((id) => !now.includes(id))).toEqual([])
})

it("the last release's verifier keeps its logical ids", async () => {
  const idsOf = async (version: Release | 'main'): Promise<string[]> => {
    const stack = new Stack(createApp(), 'Stack')
    const { TransactionalOutbox } = await load(version, 'cdk/index.ts')
    new TransactionalOutbox(stack, 'Outbox', { verify: true }).addConsumer('Orders', { handler: someFunction(stack) })
    return idsIn(stack)
  }
  const old = await idsOf(LAST_RELEASE)
  expect(old).toContainEqual(expect.stringContaining('Verifier'))
  expect(await idsOf('main')).toEqual(expect.arrayContaining(old))
})

it.each(['Parameters', 'Outputs'])('the CloudFormation template keeps the %s of the last release', async (part) => {
  const namesIn = async (version: Release | 'main') =>
    Object.keys(Template.fromStack(await templateStackOf(version)).toJSON()[part])
  expect(await namesIn('main')).toEqual(expect.arrayContaining(await namesIn(LAST_RELEASE)))
})

it("the relay reads a route with body: 'data' as the last release does", async () => {
  const queue = { kind: 'sqs', name: 'stock', queueUrl: 'http://127.0.0.1/1/stock' }
  const event = { specversion: '1.0', id: 'a', source: 'shop', type: 'paid', data: 'text' }
  const sizeIn = async (version: Release | 'main', more: object): Promise<number> => {
    const [route] = (await load(version, 'functions/runtime/destinations.ts')).connectRoutes([
      { to: [{ ...queue, ...more }] },
    ])
    return route.to[0].sizeOf({ body: JSON.stringify(event) })
  }
  const size = await sizeIn('main', { body: 'data' })
  expect(size).toBe(await sizeIn(LAST_RELEASE, { body: 'data' }))
  expect(size).not.toBe(await sizeIn('main', {}))
})

it('delivery and `verify` work with the IAM policies that the last release deployed', async () => {
  const { deploy, system, sqs, clock, ledgerTable, finished } = await createWorld(LAST_RELEASE)
  const now = await deploy('main')
  const check = (options: VerifyOptions) => {
    clock.skip(7 * HOUR)
    return verify(system, { onEstimate: () => true, ...options })
  }
  const stack = new Stack(createApp(), 'Stack')
  const outbox = new (await load(LAST_RELEASE, 'cdk/index.ts')).TransactionalOutbox(stack, 'Outbox')
  const consumer = outbox.addConsumer('Shop', { handler: someFunction(stack) })
  const operator = new User(stack, 'Operator')
  for (const part of [outbox, consumer]) part.grantOperate(operator)
  outbox.grantEnqueue(new User(stack, 'Writer'))
  const template = Template.fromStack(stack)

  const ids = { [system.outboxTable]: 'OutboxTable', [ledgerTable]: 'OutboxShopLedger' }
  const denied: string[] = []
  let granted: readonly string[] = []
  const send = system.dynamo.send.bind(system.dynamo)
  const authorize = async (command: { readonly input: object }, ...rest: []) => {
    const request = `dynamodb:${commandName(command).replace('Command', '')}`
    const lacking = neededFor(request, command.input, (name) => ids[name] ?? name).filter(
      (one) => !granted.includes(one),
    )
    denied.push(...lacking)
    if (lacking.length > 0) throw Object.assign(new Error(lacking.join()), { name: 'AccessDeniedException' })
    return send(command as never, ...rest)
  }
  const spy = vi.spyOn(system.dynamo, 'send').mockImplementation(authorize as never)
  const as = <Result>(role: string, work: () => Promise<Result>): Promise<Result> => {
    granted = grantedTo(template, role)
    return work()
  }
  const relay = async (name: string): Promise<void> => {
    await as('Writer', () => now.write(order(name)))
    await as('OutboxSweeperRole', now.sweep)
  }
  const consume = () => as('HandlerServiceRole', () => now.consume())

  await relay('a')
  await consume()
  await relay('b')
  sqs.queue.purge()
  expect(await as('Operator', () => check({ repair: { by: 'test' } }))).toMatchObject({ unaccounted: 1, repaired: 1 })
  await consume()
  await relay('c')
  sqs.queue.purge()
  const accepted = await as('Operator', () => check({ accept: { by: 'test', reason: 'test' } }))
  spy.mockRestore()
  expect(accepted).toMatchObject({ ok: true, checked: 3, accepted: 1, unknown: 0 })
  expect(finished('ship')).toEqual(['a', 'b'])
  expect(denied).toEqual([])
})

it('`verify` reports a ledger table as unchecked if an older role may not read it', async () => {
  const { deploy, system, clock, ledgerTable } = await createWorld(LAST_RELEASE)
  const now = await deploy('main')
  await now.write(order('a'))
  await now.deliver()
  const send = (command: { readonly input: object }) =>
    JSON.stringify(command.input).includes(ledgerTable)
      ? Promise.reject(Object.assign(new Error(commandName(command)), { name: 'AccessDeniedException' }))
      : system.dynamo.send(command as never)
  clock.skip(7 * HOUR)
  const dynamo = { send } as unknown as DynamoDBClient
  expect(await verify({ ...system, dynamo }, { onEstimate: () => true })).toMatchObject({
    ok: false,
    unknownBecause: { denied: 1 },
    unchecked: [expect.stringContaining(ledgerTable)],
  })
})
