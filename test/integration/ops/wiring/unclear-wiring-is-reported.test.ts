import { DeleteItemCommand, PutItemCommand, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { on, permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { createLedger } from '../../../../src/ledger/dynamo-ledger.ts'
import { forget, type OutboxSystem, pause, readStatus, redrive, replay } from '../../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { type Request, through } from '../../../support/faults/through.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { type Service, startSystem } from '../../../support/setups/system.ts'

/* What the commands do where the record of the wiring is missing, denied, or has several versions. */

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const ANN = { by: 'ann' }
const MISSING = { ...ANN, source: 'shop', handlers: ['shop/pay'], missing: true, dryRun: true, onEstimate: () => true }
const handler = (name: string, type = 'order.placed') => on(type, name, () => {})

async function open(shop: Service = { handlers: [handler('pay')] }, others: Record<string, Service> = {}) {
  const world = await startSystem(engine.client, { shop, ...others })
  onTestFinished(world.stop)
  const { system, ledger } = world
  return {
    ...world,
    order: async (key: string, type = 'order.placed'): Promise<void> => {
      await world.write({ key, type })
      await world.run()
    },
    /** Returns the system with a DynamoDB client that throws AccessDeniedException for matching requests. */
    denying: (isDenied: (request: Request) => boolean): OutboxSystem => ({
      ...system,
      dynamo: through(system.dynamo, (request, send) =>
        isDenied(request) ? Promise.reject(awsError('AccessDeniedException')) : send(),
      ),
    }),
    declaring: (...handlers: string[]): OutboxSystem => ({
      ...system,
      consumers: system.consumers.map((one) => ({ ...one, handlers })),
    }),
    dropFromLedger: async (isDropped: (pk: string) => boolean): Promise<void> => {
      for (const { pk, sk } of await world.scan(ledger.tableName))
        if (pk?.S && sk && isDropped(pk.S))
          await system.dynamo.send(new DeleteItemCommand({ TableName: ledger.tableName, Key: { pk, sk } }))
    },
  }
}

const queries = (pk: string) => (request: Request) =>
  request.name === 'Query' && JSON.stringify(request.input).includes(`"${pk}"`)
const isManifest = (pk: string): boolean => pk === 'manifests'

describe('when IAM denies a read,', () => {
  it("`replay` refuses if it cannot read the consumer's handler list", async () => {
    const { order, denying } = await open()
    await order('1')
    await expect(replay(denying(queries('manifests')), { ...MISSING, missing: false })).rejects.toThrow(
      'Missing permission: dynamodb:Query',
    )
  })

  it("`forget` refuses if it cannot read the sweeper's heartbeat items", async () => {
    const { order, denying } = await open()
    await order('1')
    await expect(forget(denying(queries('H#sweeper')), { source: 'shop', key: '1' }, ANN)).rejects.toThrow(
      'Missing permission: dynamodb:Query',
    )
  })

  it('`status` lists the checks that it had to skip', async () => {
    const { denying } = await open()
    const { unchecked } = await readStatus(denying((one) => queries('H#replay')(one) || queries('H#verifier')(one)))
    for (const what of ['unfinished replays', 'the last result of the verifier'])
      expect(unchecked).toContainEqual(expect.stringContaining(what))
  })

  it('`replay --missing` refuses if it cannot call DescribeTable', async () => {
    const { order, denying, system } = await open()
    await order('1')
    const options = { ...MISSING, group: 'any' }
    expect(await replay(system, options)).not.toHaveProperty('unchecked')
    const blind = denying(({ name }) => name === 'DescribeTable')
    await expect(replay(blind, options)).rejects.toThrow('Missing permission: dynamodb:DescribeTable')
  })
})

describe('handler names in commands', () => {
  it('a handler of an unknown consumer is accepted by `pause`, but rejected by `redrive --as`', async () => {
    const refuse = on('order.placed', 'pay', () => Promise.reject(permanentError('refused')))
    const { order, system, declaring } = await open({ handlers: [refuse] })
    await order('1')
    expect(await pause(system, { ...ANN, name: 'other/pay', dryRun: true })).toMatchObject({ confirmed: false })
    await expect(
      redrive(declaring('shop/charge'), { ...ANN, select: { handler: 'shop/pay' }, as: 'shpo/charge' }),
    ).rejects.toThrow('Known handlers: shop/charge. Nothing was sent.')
  })

  it('`pause` applies to every ledger table that has rows for the handler', async () => {
    const { order, system, ledger, scan } = await open(undefined, { older: { handlers: [handler('pay', 'other')] } })
    await order('1')
    const TableName = system.consumers[1]?.ledgerTable
    const [row] = (await scan(ledger.tableName)).filter(({ sk }) => sk?.S === 'shop/pay')
    await system.dynamo.send(new PutItemCommand({ TableName, Item: row }))
    const { pauses } = await pause(system, { ...ANN, name: 'shop/pay', dryRun: true })
    expect(pauses.map(({ ledgerTable }) => ledgerTable)).toEqual([ledger.tableName, TableName])
  })
})

describe('`replay --missing`', () => {
  it('does not filter by event type if a custom decoder may change the type', async () => {
    const { order, write, relayPending, queue, system } = await open({
      handlers: [handler('pay')],
      decodeFirst: true,
      decode: () => undefined,
    })
    await order('1')
    await write({ type: 'legacy.order' }).then(relayPending)
    queue.purge()
    expect(await replay(system, MISSING)).toMatchObject({ replayed: 1 })
  })

  it("does not filter by event type if the consumer's handler list is missing", async () => {
    const { order, write, relayPending, queue, system, dropFromLedger } = await open()
    await order('1')
    await dropFromLedger(isManifest)
    await write({ key: 'lost' }).then(relayPending)
    queue.purge()
    expect(await replay(system, MISSING)).toMatchObject({ replayed: 1 })
  })

  it('filters by the event types of the deployed version, not those of a newer canary', async () => {
    const { order, write, relayPending, queue, deploy, skip, declaring } = await open()
    await order('1')
    skip(MINUTE)
    deploy({ handlers: [handler('pay', 'order.paid'), handler('canary')] })
    await order('2')
    await write({ key: 'lost' }).then(relayPending)
    queue.purge()
    // The canary has handled event 2 in place of `pay`.
    expect(await replay(declaring('shop/pay'), { ...MISSING, force: true })).toMatchObject({ replayed: 2 })
  })

  it('skips events whose ledger rows expired under an earlier, shorter `keepDays` setting', async () => {
    const { order, system, ledger, queue, clock, skip, dropFromLedger } = await open()
    await order('1')
    const outline = { name: 'shop', handlers: [{ name: 'pay', types: ['order.placed'] }], ignore: [] }
    const brief = createLedger({ client: system.dynamo, tableName: ledger.tableName, clock, keepDays: 1 })
    await brief.noteManifest?.({ outline, version: 'brief', queueUrl: queue.url })
    skip(2 * DAY)
    await dropFromLedger((pk) => !isManifest(pk))
    await order('2')
    expect(await replay(system, MISSING)).toMatchObject({ replayed: 0, tooOld: 1 })
  })

  it("infers the ledger's retention from row TTLs if an older release did not record it", async () => {
    const { order, write, relayPending, queue, system, ledger, scan, skip, deploy, dropFromLedger } = await open()
    await order('1')
    await write({ key: 'handled or lost' }).then(relayPending)
    queue.purge()
    await dropFromLedger(isManifest)
    for (const { pk, sk, changed } of await scan(ledger.tableName))
      await system.dynamo.send(
        new UpdateItemCommand({
          TableName: ledger.tableName,
          Key: { pk, sk } as never,
          UpdateExpression: 'SET expires = :day',
          ExpressionAttributeValues: { ':day': { N: String(Math.floor((Number(changed?.N) + DAY) / 1000)) } },
        }),
      )
    skip(2 * DAY)
    deploy()
    await order('2')
    expect(await replay(system, MISSING)).toMatchObject({ replayed: 0, tooOld: 1 })
  })

  it('does not warn of a handler rename if the old handler subscribed to a different event type', async () => {
    const { order, deploy, skip, system } = await open({ handlers: [handler('track', 'parcel.lost')] })
    await order('1', 'parcel.lost')
    skip(MINUTE)
    deploy({ handlers: [handler('pay')], ignore: ['parcel.lost'] })
    await order('2', 'parcel.lost')
    expect(await replay(system, MISSING)).not.toHaveProperty('warnings')
  })

  it('warns that earlier events may be lost if the consumer has not run for days', async () => {
    const { order, write, relayPending, skip, system } = await open()
    await order('1')
    skip(10 * DAY)
    await write({ key: '2' }).then(relayPending)
    skip(20 * DAY)
    expect(await replay(system, { ...MISSING, from: system.clock.now() - 22 * DAY })).toMatchObject({ mayBeLost: true })
  })
})

describe('`forget` warns that data may remain in a non-empty queue', () => {
  const slow = on('parcel.lost', 'track', () => Promise.reject(retryLater({ seconds: 3600 })))
  const queuesOf = async (system: OutboxSystem) =>
    (await forget(system, { source: 'shop', key: '1' }, ANN)).remains?.map(({ name }) => name)
  /**
   * Sets up an event that was sent but has no ledger row. The consumer then runs for two hours, with another message in
   * flight.
   */
  async function openBusy(shop: Partial<Service>, group?: string) {
    const world = await open({ handlers: [slow], ...shop })
    world.deployRoutes({ handlers: [slow, handler('pay')], ignore: [] })
    await world.write({ key: '1', ...(group && { group }) })
    await world.relayPending()
    world.queue.purge()
    await world.write({ type: 'parcel.lost' })
    await world.run(130 * MINUTE)
    return world
  }

  it("if a handler subscribes to the erased event's type but has not received the event", async () => {
    const { system } = await openBusy({ handlers: [slow, handler('pay')] })
    expect(await queuesOf(system)).toEqual(['shop.fifo'])
  })

  it('if the outbox row does not record where the event was sent', async () => {
    const { system } = await openBusy({ handlers: [slow, handler('pay')] })
    const Key = { pk: { S: 'K#shop/1' }, sk: { S: '-' } }
    await system.dynamo.send(
      new UpdateItemCommand({ TableName: system.outboxTable, Key, UpdateExpression: 'REMOVE sent' }),
    )
    expect(await queuesOf(system)).toEqual(['shop.fifo'])
  })

  it('if a relay may have sent the event and crashed before marking it as sent', async () => {
    const { system, write, send, relayPending, skip } = await open()
    await write({ key: '1' })
    send('the message of a relay that died before its mark')
    await forget(system, { source: 'shop', key: '1' }, { ...ANN, undelivered: true })
    await relayPending()
    skip(10 * MINUTE)
    expect(await queuesOf(system)).toEqual(['shop.fifo'])
  })

  it("if the consumer ignores the event's type but may not have received the event yet", async () => {
    const { system, write, relayPending } = await openBusy({ ignore: ['order.placed'] })
    expect(await queuesOf(system)).toBeUndefined()
    await write({ type: 'parcel.lost' }).then(relayPending)
    expect(await queuesOf(system)).toEqual(['shop.fifo'])
  })

  it("and stops if IAM denies the query for retries in the event's group", async () => {
    const { system, denying } = await openBusy({ ignore: ['order.placed'] }, 'g')
    expect(await queuesOf(system)).toBeUndefined()
    await expect(queuesOf(denying(({ input }) => input['IndexName'] === 'open'))).rejects.toThrow(
      'Missing permission: dynamodb:Query',
    )
  })
})
