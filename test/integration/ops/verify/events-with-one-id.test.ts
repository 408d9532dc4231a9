import { PutItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { hashedId } from '../../../../src/event/hashed-id.ts'
import { forget } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { ANN, LATER, startSystemWithVerifier } from '../../../support/setups/lossy-system.ts'

/* One id can stand for several events. What the ledger says about one of them must not hide the loss of another. */

type World = Awaited<ReturnType<typeof startSystemWithVerifier>>

/**
 * Writes and relays an event, with `attributes` merged into its body. If `isLost` is true, purges the queue before the
 * consumer runs.
 */
async function send(world: World, row: { source: string; key: string }, attributes: object, isLost: boolean) {
  const { dynamo, outboxTable: TableName } = world.system
  const own = await world.write(row)
  const found = (await world.scan(TableName)).find(({ id }) => id?.S === own)
  const body = { S: JSON.stringify({ ...JSON.parse(found?.['body']?.S ?? ''), ...attributes }) }
  await dynamo.send(new PutItemCommand({ TableName, Item: { ...found, body } }))
  await world.relayPending()
  if (isLost) world.queue.purge()
  await world.run(10 * MINUTE)
  return own
}

describe('when two events from different sources have the same id,', () => {
  const id = '11111111-2222-4333-8444-555555555555'

  it('`verify --repair` resends the lost event although the other event was handled', async () => {
    const world = await startSystemWithVerifier()
    await send(world, { source: 'shop', key: 'a' }, { id }, false)
    await send(world, { source: 'bank', key: 'b' }, { id }, true)
    world.skip(LATER)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    expect(await world.check({ repair: ANN })).toMatchObject({ checked: 3, unaccounted: 1, events: [{ id }] })
    await world.run(MINUTE)
    expect(world.runs).toEqual(['pay first', 'pay a', 'pay b'])
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
    expect(await world.check()).toMatchObject({ ok: true, checked: 3 })
  })

  it('the scheduled `verify` Lambda counts two lost events if both are lost', async () => {
    const world = await startSystemWithVerifier()
    await send(world, { source: 'shop', key: 'a' }, { id }, true)
    world.skip(LATER)
    await world.invoke()
    await send(world, { source: 'bank', key: 'b' }, { id }, true)
    world.skip(DAY)
    expect(await world.invoke()).toMatchObject({ unaccounted: 2 })
  })
})

describe("an event that reuses an earlier event's id", () => {
  const [row, id] = [{ source: 'shop', key: 'k' }, hashedId('shop', 'k')]
  const live = (world: World, isLost: boolean) => send(world, row, { id, life: String(world.clock.now()) }, isLost)
  const end = async (world: World, own: string): Promise<void> => {
    await world.expire(own)
    world.skip(22 * DAY)
  }

  it.for([
    ['handled', 'handled'],
    ['acknowledged as lost', 'accepted'],
    ['erased', 'forgotten'],
  ] as const)('is reported as lost by `verify` even if the earlier event was %s', async ([, ended]) => {
    const world = await startSystemWithVerifier()
    const first = await live(world, ended === 'accepted')
    world.skip(LATER)
    if (ended === 'accepted') await world.check({ accept: ANN })
    if (ended === 'forgotten') await tombstone(world)
    await end(world, first)
    await live(world, true)
    world.skip(LATER)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    expect(await world.check({ repair: ANN })).toMatchObject({ unaccounted: 1, events: [{ id }], repaired: 1 })
    world.runs.length = 0
    await world.run(MINUTE)
    expect(world.runs).toEqual(['pay k'])
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
    expect(await world.check()).toMatchObject({ ok: true })
  })

  it('is not reported as lost for a handler that was removed between the two events', async () => {
    const world = await startSystemWithVerifier()
    const [pay, mail] = [world.handler('pay'), world.handler('mail')]
    world.deploy({ handlers: [pay, mail] })
    await end(world, await live(world, false))
    // A new version, because a return to the first one would be a rollback.
    world.deploy({ handlers: [pay, world.handler('track', 'parcel.sent')] })
    await live(world, false)
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ ok: true, checked: 2 })
  })

  it('is no longer reported as lost once `forget` has erased it', async () => {
    const world = await startSystemWithVerifier()
    await live(world, true)
    world.skip(LATER)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    await tombstone(world)
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
  })

  /** Writes the tombstone that `forget` would leave in the ledger. */
  async function tombstone({ system, ledger, clock }: World): Promise<void> {
    const set = {
      UpdateExpression: 'SET forgotten = :now',
      ExpressionAttributeValues: { ':now': { N: `${clock.now()}` } },
    }
    const Key = { pk: { S: id }, sk: { S: '! forgotten' } }
    await system.dynamo.send(new UpdateItemCommand({ TableName: ledger.tableName, Key, ...set }))
  }
})

it('the scheduled `verify` Lambda does not report an event as lost once `forget` has erased it', async () => {
  const world = await startSystemWithVerifier()
  await world.lose({ key: 'lost' })
  world.skip(LATER)
  expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
  await world.write({ key: 'pending' })
  for (const key of ['lost', 'pending'])
    await forget(world.system, { source: 'shop', key }, { by: 'ann', undelivered: true })
  await world.run(HOUR + LATER)
  const pending = (await world.scan(world.system.outboxTable)).find(({ pk }) => pk?.S === 'K#shop/pending')
  expect(pending?.['sent']?.S).toMatch(/^\w+$/)
  expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
  expect(await world.check()).toMatchObject({ ok: true, checked: 1, unknown: 0 })
})
