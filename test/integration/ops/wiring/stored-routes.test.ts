import { DeleteItemCommand, type DynamoDBClient, UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { createPublisher, type Route } from '../../../../src/destination/destinations.ts'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import { findUnrouted } from '../../../../src/ops/wiring/unrouted.ts'
import { readWiring } from '../../../../src/ops/wiring/wiring.ts'
import { createSweeper } from '../../../../src/relay/sweep/sweeper.ts'
import { heartbeatUpdate } from '../../../../src/table/heartbeat.ts'
import { MINUTE } from '../../../support/durations.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { startSystem } from '../../../support/setups/system.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const bus = createPublisher({ name: 'bus', send: async () => ({ status: 'accepted' }) })

async function open() {
  const handlers = [on('order.placed', 'pay', () => {}), on('parcel.lost', 'track', () => {})]
  const world = await startSystem(engine.client, { shop: { handlers } })
  onTestFinished(world.stop)
  await world.write({})
  await world.run()
  const { system } = world
  const fault = { routes: false }
  const writes: string[] = []
  const send = (command: UpdateItemCommand, options: object) => {
    const pk = command instanceof UpdateItemCommand ? command.input.Key?.['pk']?.S : undefined
    if (pk !== undefined) writes.push(pk)
    return fault.routes && pk === 'H#routes' ? Promise.reject(new Error('down')) : engine.client.send(command, options)
  }
  const client = { config: engine.client.config, send } as DynamoDBClient
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const sweep = (routes: readonly Route[], region = 'eu-west-1') => {
    world.skip(MINUTE)
    return createSweeper({ client, tableName: system.outboxTable, routes, region, clock: world.clock, logger })()
  }
  const queue = (queueUrl = world.queue.url) => createSqsPublisher({ client: system.sqs, queueUrl })
  return { ...world, fault, writes, sweep, to: queue(), queueTo: queue, wiring: () => readWiring(system, new Set()) }
}

it('the sweeper saves its routes in the outbox table only when they change', async () => {
  const { sweep, queueTo, queue, writes, wiring, scan, system } = await open()
  const routes = Array.from({ length: 25 }, (_, n) => ({
    type: Array.from({ length: 10 }, (_, m) => `com.example.service${n}.something${m}.happened`),
    to: queueTo(queue.url.replace('shop', `consumer-${n}`)),
  }))
  for (let minute = 0; minute < 3; minute++) await sweep(routes)
  expect(writes).toEqual(['H#routes', 'H#sweeper', 'H#sweeper', 'H#sweeper'])
  expect((await wiring()).routes).toEqual(
    routes.map(({ type, to: { name, queueUrl } }) => ({ type, to: [{ name, queueUrl }] })),
  )
  const beat = (await scan(system.outboxTable)).find(({ pk }) => pk?.S === 'H#sweeper')
  expect(JSON.stringify(beat).length).toBeLessThan(1024)
  await sweep(routes.slice(1))
  expect((await wiring()).routes).toHaveLength(24)
})

it('readWiring returns no routes if the stored routes may be outdated', async () => {
  const { sweep, to, wiring, fault, clock, system, scan, skip } = await open()
  expect((await wiring()).routes).toBeUndefined()
  await sweep([{ to }])
  skip(MINUTE)
  const released = { at: clock.now(), pending: 0, oldestPendingMs: 0 }
  await engine.client.send(new UpdateItemCommand(heartbeatUpdate(system.outboxTable, 'eu-west-1', released)))
  expect((await wiring()).routes).toBeUndefined()

  await sweep([{ to }])
  fault.routes = true
  await sweep([{ type: 'a', to }])
  expect((await wiring()).routes).toBeUndefined()
  const items = await scan(system.outboxTable)
  expect(Number(items.find(({ pk }) => pk?.S === 'H#sweeper')?.['at']?.N)).toBeGreaterThan(clock.now() - MINUTE)
  fault.routes = false
  await sweep([{ type: 'a', to }])
  expect((await wiring()).routes).toMatchObject([{ type: ['a'] }])

  for (const { pk, sk } of await scan(system.outboxTable))
    if (pk?.S === 'H#routes' && sk)
      await engine.client.send(new DeleteItemCommand({ TableName: system.outboxTable, Key: { pk, sk } }))
  expect((await wiring()).routes).toBeUndefined()
})

it('readWiring combines the routes of all Regions whose sweeper is still running', async () => {
  const { sweep, to, wiring, skip, fault } = await open()
  await sweep([{ type: 'a', to }], 'eu-west-1')
  await sweep([{ type: 'b', to }], 'us-east-1')
  expect((await wiring()).routes).toMatchObject([{ type: ['a'] }, { type: ['b'] }])
  skip(60 * MINUTE)
  await sweep([{ type: 'b', to }], 'us-east-1')
  expect((await wiring()).routes).toMatchObject([{ type: ['b'] }])
  fault.routes = true
  await sweep([{ type: 'c', to }], 'eu-west-1')
  expect((await wiring()).routes, 'those of one Region are not all').toBeUndefined()
})

it("findUnrouted lists a consumer's event types that no route sends to its queue", async () => {
  const { sweep, to, wiring, queueTo, queue, system } = await open()
  const other = queueTo(queue.url.replace('shop', 'other'))
  const unrouted = async (...routes: Route[]) => {
    await sweep(routes)
    return findUnrouted(await wiring()).flatMap(({ types }) => types)
  }
  expect(findUnrouted(await wiring())).toEqual([])
  expect(await unrouted({ source: 'shop', to })).toEqual([])
  expect(await unrouted({ to: bus })).toEqual([])
  expect(await unrouted({ type: 'order.placed', to: bus })).toEqual(['parcel.lost'])
  expect(await unrouted({ to: other })).toEqual(['order.placed', 'parcel.lost'])
  expect(await unrouted({ type: 'order.placed', to }, { to: [bus, other] })).toEqual(['parcel.lost'])

  const consumers = system.consumers.map((one) => ({ ...one, handlers: ['shop/pay'] }))
  expect(findUnrouted(await readWiring({ ...system, consumers }, new Set()))).toEqual([])
})
