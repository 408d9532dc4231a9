import {
  BatchExecuteStatementCommand,
  type BatchExecuteStatementInput,
  DeleteItemCommand,
  UpdateItemCommand,
} from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { NEVER_DUE } from '../../../../src/ledger/format/ledger-row.ts'
import { discard, listDeadLetters, pause, redrive, replay } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import {
  ANN,
  createRecorder,
  LATER,
  startLossySystem,
  startSystemWithVerifier,
} from '../../../support/setups/lossy-system.ts'

type World = Awaited<ReturnType<typeof startLossySystem>>

const lost = (id: string, ...handlers: string[]) => ({ id, consumer: 'shop', handlers })
const ALL = { select: { all: true }, ...ANN } as const

/** Runs an update expression on an item. `values` are bound to the placeholders `:0`, `:1` and so on. */
function update(world: World, TableName: string, [pk, sk]: [string, string], expression: string, ...values: number[]) {
  const named = Object.fromEntries(values.map((value, n) => [`:${n}`, { N: String(value) }]))
  return world.system.dynamo.send(
    new UpdateItemCommand({
      TableName,
      Key: { pk: { S: pk }, sk: { S: sk } },
      UpdateExpression: expression,
      ...(values.length > 0 && { ExpressionAttributeValues: named }),
    }),
  )
}

describe("when an event's handler is not deployed, `verify`", () => {
  it('reports the event as lost if it is redriven and the queue is then purged', async () => {
    const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
    const id = await world.deliver({})
    const request = { force: true, source: 'shop', handlers: ['shop/next'], by: 'ann', onEstimate: () => true }
    await replay({ ...world.system, clock: world.clock }, request)
    await world.run(HOUR)
    await redrive(world.system, ALL)
    world.queue.purge()
    world.skip(LATER)
    expect(await world.check()).toMatchObject({ checked: 1, unaccounted: 1, events: [lost(id, 'shop/next')] })
  })

  it('reports a redriven event that was lost in a queue purge, even if the consumer now ignores its type', async () => {
    const { handler } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('track', 'parcel.lost')] } })
    world.deploy({ handlers: [handler('pay')] })
    const id = await world.deliver({ type: 'parcel.lost' })
    await world.run(HOUR)
    world.deploy({ handlers: [handler('pay')], ignore: ['parcel.lost'] })
    await world.deliver({})
    await redrive(world.system, ALL)
    world.queue.purge()
    world.skip(LATER)
    expect(await world.check({ repair: ANN })).toMatchObject({ checked: 2, events: [lost(id, 'shop/-')], repaired: 1 })
    await world.run(MINUTE)
    expect((await listDeadLetters(world.system)).items).toEqual([])
  })

  it('reports the event as lost if the handler was removed between two attempts', async () => {
    const { handler, retrying } = createRecorder()
    const world = await startLossySystem({ shop: { handlers: [handler('pay'), handler('mail')] } })
    retrying.add('mail 1')
    const id = await world.deliver({ key: '1' })
    const TableName = world.ledger.tableName
    for (const { pk, sk } of await world.scan(TableName))
      if (pk?.S === 'manifests' && sk)
        await world.system.dynamo.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
    for (const name of ['shop/pay', 'shop/mail']) await update(world, TableName, [id, name], 'REMOVE version')
    world.release({ handlers: [handler('pay')] })
    await world.run(4 * HOUR + LATER)
    expect(await world.check()).toMatchObject({ events: [lost(id, 'shop/mail')] })
  })
})

it('`verify --repair` dead-letters a lost event that has no attempts left', async () => {
  const { handler, retrying, runs } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay')] } })
  retrying.add('pay 1')
  const id = await world.deliver({ key: '1' })
  retrying.clear()
  // Simulate a crash after the last failed attempt, but before the dead letter is stored.
  await update(world, world.ledger.tableName, [id, 'shop/pay'], 'SET due = :0', NEVER_DUE)
  world.queue.purge()
  world.skip(LATER)
  expect(await world.check({ repair: ANN })).toMatchObject({ events: [lost(id, 'shop/pay')], repaired: 1 })
  await world.run(MINUTE)
  expect(runs).toMatchObject([])
  expect((await listDeadLetters(world.system)).items).toMatchObject([{ id, state: 'dead' }])
  expect(await world.check()).toMatchObject({ ok: true, waiting: 0 })
})

it("`verify` restarts an event's six-hour grace period when the previous event of its group finishes", async () => {
  const { handler, refusing, runs } = createRecorder()
  const world = await startLossySystem({ shop: { handlers: [handler('pay', undefined, { onDeadLetter: 'hold' })] } })
  refusing.add('pay 1')
  const ids: string[] = []
  for (const key of ['1', '2', '3']) ids.push(await world.deliver({ key, group: 'g' }))
  world.skip(DAY)
  await discard(world.system, ALL)
  world.skip(5 * HOUR)
  // Make the consumer hang permanently once the second event is finished. Its early claim of the third is throttled.
  const stopping = Promise.withResolvers<void>()
  const has = (statement: object, ...parts: unknown[]): boolean =>
    parts.every((part) => JSON.stringify(statement).includes(`"${part}"`))
  const send = async (command: { readonly input: BatchExecuteStatementInput }): Promise<unknown> => {
    const { Statements } = command.input
    if (Statements === undefined) return world.system.dynamo.send(command as never)
    const answers = Statements.map(async (statement) => {
      if (has(statement, ids[2], 'running')) return [{ Error: { Code: 'ThrottlingError' } }]
      return (await world.system.dynamo.send(new BatchExecuteStatementCommand({ Statements: [statement] }))).Responses
    })
    const Responses = (await Promise.all(answers)).flat()
    if (!Statements.some((one, n) => has(one, ids[1], 'done') && !Responses[n]?.Error)) return { Responses }
    stopping.resolve()
    return new Promise(() => {})
  }
  world.deploy({ client: { send } as never })
  void world.run().catch(() => {})
  await stopping.promise
  expect(runs).toEqual(['pay 2'])
  world.skip(5 * HOUR)
  expect(await world.check()).toMatchObject({ ok: true, waiting: 1 })
  world.skip(2 * HOUR)
  expect(await world.check()).toMatchObject({ events: [lost(ids[2] ?? '', 'shop/pay')] })
})

it('`verify` reports each event of a paused consumer as lost two days before its outbox row expires', async () => {
  const world = await startLossySystem({ shop: { handlers: [createRecorder().handler('pay')] } })
  await pause(world.system, { name: 'shop', ...ANN })
  const ids: string[] = []
  for (const days of [3, 7, 20]) {
    ids.push(await world.deliver({ key: `${days}` }))
    const expires = Math.floor((world.clock.now() + days * DAY) / 1000)
    await update(world, world.system.outboxTable, [`K#shop/${days}`, '-'], 'SET expires = :0', expires)
  }
  expect(await world.check()).toMatchObject({ ok: true, waiting: 3 })
  world.skip(DAY + HOUR)
  expect(await world.check()).toMatchObject({ waiting: 2, events: [{ id: ids[0] }] })
  world.skip(4 * DAY)
  expect(await world.check()).toMatchObject({ waiting: 1, unaccounted: 2 })
})

describe('an event that the scheduled `verify` Lambda reported as lost', () => {
  it('is no longer reported once the consumer receives and ignores it', async () => {
    const world = await startSystemWithVerifier()
    const [pay, track] = [world.handler('pay'), world.handler('track', 'parcel.lost')]
    world.deployRoutes({ handlers: [pay, track] })
    world.deploy({ handlers: [pay], ignore: ['parcel.lost'] })
    await world.deliver({})
    world.skip(2 * HOUR)
    await world.write({ type: 'parcel.lost' })
    await world.relayPending()
    world.skip(LATER)
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
    await world.run()
    expect(await world.invoke()).toMatchObject({ unaccounted: 0 })
  })

  it("is still reported after a later deployment ignores the event's type", async () => {
    const world = await startSystemWithVerifier()
    world.skip(2 * HOUR)
    await world.lose({})
    world.skip(LATER)
    await world.invoke()
    world.deploy({ handlers: [world.handler('track', 'parcel.lost')], ignore: ['order.placed'] })
    await world.deliver({})
    expect(await world.invoke()).toMatchObject({ unaccounted: 1 })
  })

  it('is mentioned in a note if a manual `verify` run excludes it or cannot repair it', async () => {
    const world = await startSystemWithVerifier()
    const id = await world.lose({})
    world.skip(LATER)
    await world.invoke()
    expect(await world.check()).not.toHaveProperty('notes')
    const leftOut = {
      ok: true,
      notes: [expect.stringContaining('1 unaccounted event of shop, which this call leaves')],
    }
    expect(await world.check({ except: ['shop'] })).toMatchObject(leftOut)
    expect(await world.check({}, { ...world.system, consumers: [] })).toMatchObject(leftOut)
    await world.expire(id)
    world.skip(22 * DAY)
    expect((await world.check()).notes).toEqual([expect.stringContaining('A repair cannot send 1 of these')])
    expect(await world.check({ accept: ANN })).not.toHaveProperty('notes')
  })
})

it('`status` shows the number of events that the scheduled `verify` Lambda could not check', async () => {
  const world = await startSystemWithVerifier()
  await update(world, world.system.outboxTable, ['K#shop/first', '-'], 'REMOVE sent')
  await world.invoke()
  expect(await world.status()).toMatchObject({ verified: { checked: 0, unknown: 1 }, concerns: [] })
})
