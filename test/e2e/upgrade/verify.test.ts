import type { DynamoDBClient } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { type VerifyOptions, verify } from '../../../src/ops/index.ts'
import { commandName } from '../../support/fast-client.ts'
import { createWorld, MINUTE, order } from './world.ts'

async function open() {
  const world = await createWorld('1dce0ea')
  const [old, now] = [await world.deploy('1dce0ea'), await world.deploy('main')]
  const check = (options: VerifyOptions = {}, dynamo = world.system.dynamo) => {
    world.clock.skip(7 * 60 * MINUTE)
    return verify({ ...world.system, dynamo }, { onEstimate: () => true, ...options })
  }
  return { ...world, old, now, check }
}

it('verify says that it cannot follow what the relay of 1dce0ea has sent', async () => {
  const { old, check } = await open()
  await old.write(order('a'), order('b', { group: 'g' }))
  await old.deliver()
  expect(await check()).toMatchObject({ checked: 0, unaccounted: 0, unknownBecause: { 'not-recorded': 2 } })
})

it('verify is not ok for a consumer of 1dce0ea, and its repair reaches that consumer', async () => {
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

it('verify names the ledger that a role may not read', async () => {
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
