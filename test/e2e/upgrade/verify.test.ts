import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { Stack } from 'aws-cdk-lib'
import { Template } from 'aws-cdk-lib/assertions'
import { User } from 'aws-cdk-lib/aws-iam'
import { describe, expect, it, vi } from 'vitest'
import { type VerifyOptions, verify } from '../../../src/ops/index.ts'
import { createApp, someFunction } from '../../support/cdk/cdk.ts'
import { grantedTo, neededFor } from '../../support/cdk/policies.ts'
import { MINUTE } from '../../support/durations.ts'
import { bothWaysSince, load, type Release } from '../../support/project/released.ts'
import { commandName } from '../../support/services/fast-client.ts'
import { createWorld, onDatabases, order } from './world.ts'

async function open() {
  const world = await createWorld('0.1.0-third-build')
  const [old, now] = [await world.deploy('0.1.0-third-build'), await world.deploy('main')]
  const check = (options: VerifyOptions = {}, dynamo = world.system.dynamo) => {
    world.clock.skip(7 * 60 * MINUTE)
    return verify({ ...world.system, dynamo }, { onEstimate: () => true, ...options })
  }
  return { ...world, old, now, check }
}

it('`verify` reports events sent by release 0.1.0-third-build as unknown, because their destinations were not recorded', async () => {
  const { old, check } = await open()
  await old.write(order('a'), order('b', { group: 'g' }))
  await old.deliver()
  expect(await check()).toMatchObject({ checked: 0, unaccounted: 0, unknownBecause: { 'not-recorded': 2 } })
})

it('`verify` can resend a lost event to a consumer of release 0.1.0-third-build', async () => {
  const { old, now, check, sqs, finished } = await open()
  await old.write(order('a'))
  await now.sweep()
  await old.consume()
  const unchecked = [expect.stringContaining('has an older version of this package')]
  expect(await check()).toMatchObject({ ok: false, checked: 1, unaccounted: 0, unchecked })

  await old.write(order('b'))
  await now.sweep()
  sqs.queue.purge()
  expect(await check({ repair: { by: 'test' } })).toMatchObject({ unaccounted: 1, repaired: 1, unchecked })
  await old.consume()
  expect([finished('ship'), finished('mail')]).toEqual([
    ['a', 'b'],
    ['a', 'b'],
  ])

  await now.write(order('c'))
  await now.deliver()
  expect(await check()).toMatchObject({ ok: true, checked: 3 })
})

it('`verify` reports a ledger table as unchecked if access to it is denied', async () => {
  const { now, check, system, ledgerTable } = await open()
  await now.write(order('a'))
  await now.deliver()
  const send = (command: { readonly input: object }) =>
    JSON.stringify(command.input).includes(ledgerTable)
      ? Promise.reject(Object.assign(new Error(commandName(command)), { name: 'AccessDeniedException' }))
      : system.dynamo.send(command as never)
  expect(await check({}, { send } as unknown as DynamoDBClient)).toMatchObject({
    ok: false,
    unknownBecause: { denied: 1 },
    unchecked: [expect.stringContaining(ledgerTable)],
  })
})

it('`verify` works with the IAM policies that release 0.1.0-third-build deployed', async () => {
  const { now, check, system, sqs, ledgerTable, finished } = await open()
  const stack = new Stack(createApp(), 'Stack')
  const outbox = new (await load('0.1.0-third-build', 'cdk/index.ts')).TransactionalOutbox(stack, 'Outbox')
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

/**
 * Tests the records that `verify` relies on, which release 0.2.0 introduced: each consumer's handler list, where each
 * row was sent, repairs, accepted losses and the verifier's state.
 */
const CHANGES = onDatabases(bothWaysSince('0.2.0'))

describe.each(CHANGES)('data written by version %s and verified by version %s, on %s', (from, to, database) => {
  /** Sets up two events: `a` was handled, and `b` was lost in a queue purge. */
  const start = async () => {
    const world = await createWorld(from, database)
    const [first, next] = [await world.deploy(from), await world.deploy(to)]
    await first.write(order('a'))
    await first.deliver()
    await first.write(order('b'))
    await first.sweep()
    world.sqs.queue.purge()
    const check = ({ api }: typeof first, options: VerifyOptions = {}) => {
      world.clock.skip(7 * 60 * MINUTE)
      return api.verify(world.system, { onEstimate: () => true, ...options })
    }
    return { ...world, first, next, check }
  }

  it('neither version reports a lost event after `verify --repair` has resent it', async () => {
    const { first, next, check, finished } = await start()
    expect(await check(next, { repair: { by: 'bob' } })).toMatchObject({
      checked: 2,
      unaccounted: 1,
      repaired: 1,
      unknown: 0,
    })
    await first.consume()
    expect(finished('ship')).toEqual(['a', 'b'])
    for (const version of [first, next]) expect(await check(version)).toMatchObject({ ok: true, checked: 2 })
  })

  it('a lost event is not reported again after `verify --accept`', async () => {
    const { first, next, check } = await start()
    expect(await check(first, { accept: { by: 'bob', reason: 'a test order' } })).toMatchObject({ accepted: 1 })
    expect(await check(next)).toMatchObject({ ok: true, unaccounted: 0 })
  })

  it('the scheduled `verify` Lambda keeps reporting a lost event until the event is resent and handled', async () => {
    const { next, system, clock, queues, check } = await start()
    const invoke = async (version: Release | 'main') => {
      const { runVerifier } = await load(version, 'src/ops/verify/verifier.ts')
      return runVerifier(system, { until: clock.now() + 9 * MINUTE, queueUrls: [queues.queueUrl] })
    }
    clock.skip(7 * 60 * MINUTE)
    expect(await invoke(from)).toMatchObject({ unaccounted: 1 })
    expect(await next.api.readStatus(system)).toMatchObject({ verified: { unaccounted: 1 } })
    expect(await invoke(to)).toMatchObject({ unaccounted: 1 })
    await check(next, { repair: { by: 'bob' } })
    await next.consume()
    expect(await invoke(to)).toMatchObject({ unaccounted: 0 })
  })
})
