import { DeleteItemCommand, PutItemCommand } from '@aws-sdk/client-dynamodb'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { on, permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import { readDeliveries, wasNotMeantFor } from '../../../../src/ops/forget/deliveries.ts'
import { forget, type OutboxSystem, pause, readStatus, redrive, replay } from '../../../../src/ops/index.ts'
import { checkRoutes } from '../../../../src/ops/status/wiring-notes.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { createSweeper } from '../../../../src/relay/sweep/sweeper.ts'
import { queueHash, readSent } from '../../../../src/table/sent.ts'
import { runCommand } from '../../../support/command-line.ts'
import { DAY, MINUTE } from '../../../support/durations.ts'
import { startDynamo, type TestDynamo } from '../../../support/services/dynamo.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import type { Service } from '../../../support/setups/system.ts'
import { serveParameters, startSystemWithCli } from '../../../support/setups/system-with-cli.ts'

let engine: TestDynamo
beforeAll(async () => {
  engine = await startDynamo()
})
afterAll(() => engine.stop())

const ANN = { by: 'ann' }
const REPLAY = { force: true, ...ANN, source: 'shop', handlers: ['shop/pay'], perSecond: 1000, onEstimate: () => true }
const MISSING = { ...REPLAY, missing: true }

/** Sets up a consumer whose handler `pay` throws a permanent error for the event with the key `dead`. */
async function open(more: Partial<Service> = {}, others: Record<string, Service> = {}) {
  const runs: string[] = []
  const handler = (name: string, type: string | string[] = 'order.placed') =>
    on(type, name, ({ key }) => {
      if (key === 'dead' && name === 'pay') throw permanentError('refused')
      runs.push(`${name} ${key}`)
    })
  const world = await startSystemWithCli(engine.client, { shop: { handlers: [handler('pay')], ...more }, ...others })
  // Use a clock that really waits. With a clock that skips sleeps, a replay's requests would time out immediately.
  const system = { ...world.system, clock: world.clock }
  const changed = (change: object): OutboxSystem => ({
    ...system,
    consumers: world.system.consumers.map((one, n) => (n === 0 ? { ...one, ...change } : one)),
  })
  const order = async (key: string, group?: string) => {
    await world.write({ key, ...(group && { group }) })
    await world.run()
  }
  /** Deletes the manifests (stored handler lists) from the ledger, to imitate an older release. */
  const dropManifests = async () => {
    const TableName = world.ledger.tableName
    for (const { pk, sk } of await world.scan(TableName))
      if (pk?.S === 'manifests' && sk) await engine.client.send(new DeleteItemCommand({ TableName, Key: { pk, sk } }))
  }
  return { ...world, system, runs, handler, changed, order, dropManifests }
}

describe('an unknown handler name', () => {
  const commands = (system: OutboxSystem, name: string, dryRun = false) => [
    () => replay(system, { ...REPLAY, handlers: [name], dryRun }),
    () => replay(system, { ...REPLAY, handlers: [name], onEstimate: () => false }),
    () => redrive(system, { ...ANN, select: { handler: 'shop/pay' }, as: name, dryRun }),
    () => pause(system, { ...ANN, name, dryRun }),
  ]

  it('causes an error if the deployed handlers are known, and a warning otherwise', async () => {
    const { order, changed, system, queue } = await open()
    await order('dead')
    const declared = changed({ handlers: ['shop/pay', 'shop/new'] })
    for (const command of commands(declared, 'shop/pya'))
      await expect(command()).rejects.toThrow(/no handler shop\/pya\. Known handlers: shop\/new, shop\/pay\./)
    expect(queue.receive(1)).toEqual([])
    expect((await readStatus(system)).pauses).toEqual([])
    for (const command of commands(declared, 'shop/new', true)) expect(await command()).not.toHaveProperty('warnings')
    for (const command of commands(system, 'shop/pya', true))
      expect(await command()).toMatchObject({ warnings: [expect.stringContaining('Known handlers: shop/pay.')] })
    await expect(replay(system, { ...REPLAY, handlers: ['shpo/pay'] })).rejects.toThrow('Known handlers: shop/pay.')
  })

  it("is rejected by the CLI if the consumer's SSM parameter lists its handlers", async () => {
    const { system, where, order } = await open()
    await order('1')
    const line = 'replay --source shop --handler shop/pya --force --by ann --yes'.split(' ')
    const warned = await runCommand([...line, ...where])
    expect(warned.code).toEqual(0)
    expect(warned.err.replace(/\s+/g, ' ')).toEqual(expect.stringContaining('Known handlers: shop/pay.'))
    const { outboxTable, consumers } = system
    await serveParameters({
      'Shop/Outbox': {
        kind: 'outbox',
        outboxTable,
        relay: 'relay',
        sweeper: 'sweeper',
        queues: consumers.map(({ queueUrl }) => queueUrl),
      },
      'Shop/Consumer': { kind: 'consumer', ...consumers[0], handler: 'shop', handlers: ['shop/pay'] },
    })
    expect(await runCommand(line)).toMatchObject({ code: 2, err: expect.stringContaining('Nothing was sent.') })
  })

  it('is accepted by `pause` but rejected by `replay` if the handler used to exist', async () => {
    const { order, changed } = await open()
    await order('1')
    const declared = changed({ handlers: ['shop/charge'] })
    await expect(replay(declared, REPLAY)).rejects.toThrow('Known handlers: shop/charge.')
    expect(await pause(declared, { ...ANN, name: 'shop/pay' })).toMatchObject({
      confirmed: true,
      warnings: [expect.stringContaining('still deployed')],
    })
  })
})

it('`replay` and `pause` find a consumer that has different names in the deployment and the code', async () => {
  const { order, changed, run, runs, dropManifests, system, skip } = await open()
  await order('1')
  const named = changed({ name: 'Shop' })
  expect(await replay(named, REPLAY)).toMatchObject({ replayed: 1, whole: true })
  await run()
  expect(runs).toEqual(['pay 1', 'pay 1'])
  const twin = {
    ...named,
    consumers: [
      ...named.consumers,
      {
        ...named.consumers[0],
        name: 'Twin',
        handlers: ['shop/pay'],
        queueUrl: `${system.consumers[0]?.queueUrl.replace('shop', 'twin')}`,
      },
    ],
  }
  await expect(replay(twin as OutboxSystem, REPLAY)).rejects.toThrow('Choose with --into: Shop, Twin')

  await dropManifests()
  skip(1000)
  await expect(replay(named, REPLAY)).rejects.toThrow("one of the system's consumers: Shop.")
  expect(await replay(named, { ...MISSING, consumer: 'Shop' })).toMatchObject({
    replayed: 0,
    unchecked: [expect.stringContaining('whether shop/pay exists'), expect.stringContaining('which types')],
  })
  expect(await pause(named, { ...ANN, name: 'shop/pay' })).toMatchObject({ confirmed: true, handlers: ['shop/pay'] })
})

it("`replay` sends to the named consumer if a namesake has the handler's other types, and names those", async () => {
  // Without a route, the event of the other type would stay pending.
  const audit = { handlers: [on('order.paid', 'log', () => {})] }
  const { order, write, changed, run, runs, skip } = await open({}, { audit })
  await order('1')
  await write({ key: '2', type: 'order.paid' })
  await run()
  const declaring = (type: string) => ({ handlers: ['shop/pay'], takes: { 'shop/pay': [type] } })
  const one = changed(declaring('order.placed'))
  const twins = one.consumers.slice(0, 1).map((own) => ({
    ...own,
    ...declaring('order.paid'),
    name: 'Paid',
    queueUrl: own.queueUrl.replace('shop', 'paid'),
  }))
  const pair = { ...one, consumers: [...one.consumers, ...twins] }
  const warnings = [expect.stringMatching(/^Left out: order\.paid, .* --into Paid --type order\.paid\.$/)]
  const named = { source: undefined as never, events: [{ source: 'shop', key: '1' }], again: true }
  for (const more of [{}, { type: ['order.placed', 'order.paid'] }, named]) {
    runs.length = 0
    skip(1000)
    const { replayed, notTaken = 0, ...result } = await replay(pair, { ...REPLAY, ...more })
    expect(replayed - notTaken).toEqual(1)
    expect(result.warnings?.slice(0, 1)).toEqual(warnings)
    await run()
    expect(runs).toEqual(['pay 1'])
  }
  const paid = { ...REPLAY, ...named, events: [{ source: 'shop', key: '2' }], dryRun: true }
  for (const [more, because] of [
    [{}, 'other-type'],
    [{ type: 'order.placed' }, 'not-selected'],
  ] as const)
    expect((await replay(pair, { ...paid, ...more })).events).toMatchObject([{ key: '2', because }])
  for (const type of ['order.placed', 'order.paid'])
    expect(await replay(pair, { ...REPLAY, type, dryRun: true })).not.toHaveProperty('warnings')
})

it("`pause` finds a handler by its ledger rows if the consumer's handler list is missing", async () => {
  const { order, deploy, handler, dropManifests, where } = await open()
  deploy({ handlers: [handler('pay'), handler('mail')] })
  await order('1')
  await dropManifests()
  const codes = () =>
    Promise.all(
      ['shop/mail', 'shop/mial'].map(async (name) => (await runCommand(['pause', name, '--by', 'ann', ...where])).code),
    )
  expect(await codes()).toEqual([0, 1])
  deploy()
  await order('2')
  expect(await codes()).toEqual([0, 1])
})

describe('`replay --missing`', () => {
  it("skips events that are older than the ledger's retention", async () => {
    const { order, scan, ledger, skip, system, write, relayPending, queue } = await open()
    await order('old')
    skip(31 * DAY)
    for (const { pk, sk } of await scan(ledger.tableName))
      if (pk && sk?.S === 'shop/pay')
        await engine.client.send(new DeleteItemCommand({ TableName: ledger.tableName, Key: { pk, sk } }))
    await write({ key: 'lost' })
    await relayPending()
    queue.purge()
    expect(await replay(system, MISSING)).toMatchObject({ replayed: 1, tooOld: 1 })
  })

  it('warns if the handler may have handled the events under a previous name', async () => {
    const { order, deploy, handler, system, skip, clock } = await open()
    await order('1')
    const ask = (name: string, more = {}) => replay(system, { ...MISSING, handlers: [name], dryRun: true, ...more })
    skip(MINUTE)
    deploy({ handlers: [handler('pay'), handler('stats')] })
    await order('2')
    skip(MINUTE)
    deploy({ handlers: [handler('charge'), handler('stats')] })
    await order('3')
    expect(await ask('shop/stats')).not.toHaveProperty('warnings')
    expect((await ask('shop/charge')).warnings).toEqual([
      'shop/pay has already handled 2 events, and may be another name of shop/charge.',
    ])
    skip(DAY)
    expect(await ask('shop/charge', { from: clock.now() })).not.toHaveProperty('warnings')
  })

  it('warns that a redriven dead letter may be lost if it has not run after 5 minutes', async () => {
    const { order, system, queue, skip } = await open()
    await order('dead')
    expect(await replay(system, MISSING)).not.toHaveProperty('warnings')
    skip(1000)
    await redrive(system, { ...ANN, select: { all: true } })
    queue.purge()
    const early = await replay(system, MISSING)
    expect(early.warnings).toEqual([expect.stringContaining('run `redrive` again')])
    expect(early.mayBeLost).toEqual(undefined)
    skip(6 * MINUTE)
    expect(await replay(system, MISSING)).toMatchObject({ replayed: 0, mayBeLost: true })
  })

  it.each([
    ['does not suspect a loss among expired events if the consumer kept up', 0],
    ['warns that expired events may be lost if the consumer was days behind', 12],
  ])('%s', async (_, days) => {
    const { order, write, relayPending, run, skip, system, clock } = await open()
    skip(24 * DAY)
    await (days === 0 ? order('1') : write({ key: '1' }).then(relayPending))
    skip(days * DAY)
    await run()
    const { unchecked, mayBeLost } = await replay(system, MISSING)
    expect(unchecked).toEqual([expect.stringContaining('they have expired')])
    expect(mayBeLost).toBe(days > 0 || undefined)
    const recent = await replay(system, { ...MISSING, from: clock.now() - 20.5 * DAY })
    expect(recent.unchecked).toEqual(undefined)
    expect(recent.mayBeLost).toEqual(undefined)
  })
})

it('`redrive` warns about ordering only if the group has later events for the same handler', async () => {
  const refuse = on(['order.placed', 'order.paid'], 'pay', () => Promise.reject(permanentError('refused')), CONTINUE)
  const { order, write, relayPending, system, dropManifests } = await open({
    handlers: [refuse, on('parcel.lost', 'track', () => {})],
  })
  const overtaken = async () => {
    const all: unknown[] = []
    await redrive(system, { ...ANN, select: { all: true }, dryRun: true, onOutcome: (one) => all.push(one.overtaken) })
    return all
  }
  await order('1', 'g')
  await write({ type: 'parcel.lost', group: 'g' }).then(relayPending)
  expect(await overtaken()).toEqual([undefined])
  await write({ type: 'order.paid', group: 'g' }).then(relayPending)
  expect(await overtaken()).toEqual(['yes'])
  await dropManifests()
  expect(await overtaken()).toEqual(['unknown'])
})

it('`status` lists unrouted event types and interrupted replays', async () => {
  const { order, system, queue, clock, skip, where } = await open()
  const region = await engine.client.config.region()
  for (const key of ['1', '2']) await order(key, 'g')
  expect((await checkRoutes(system)).unchecked).toContain('the sweeper has not stored them yet')
  const routes = [{ type: 'other', to: createSqsPublisher({ client: system.sqs, queueUrl: queue.url }) }]
  await createSweeper({ client: system.dynamo, tableName: system.outboxTable, routes, clock })()
  const forgotten = expect.stringMatching(
    /shop handles order.placed, but no route.* new route shows here within a minute/s,
  )
  expect(await checkRoutes(system)).toEqual({ notes: [forgotten] })
  const verified = await runCommand(['verify', '--after-seconds', '0', ...where])
  expect(verified.code).toEqual(0)
  expect(verified.out).toEqual(forgotten)
  for (const options of [REPLAY, MISSING]) {
    const stop = new AbortController()
    const onProgress = () => stop.abort()
    expect(await replay(system, { ...options, group: 'g', signal: stop.signal, onProgress })).toMatchObject({
      whole: false,
    })
    const flag = options === MISSING ? ' --missing --force' : ' --force'
    const command = `replay --source shop --group g --handler shop/pay --per-second 1000${flag}`
    expect(await readStatus(system)).toMatchObject({
      concerns: [],
      notes: [forgotten, expect.stringContaining(command)],
    })
    const { code, out } = await runCommand(['status', '--region', region, ...where])
    expect(code).toEqual(0)
    expect(out).toEqual(expect.stringContaining(`\n  dynamodb-outbox ${command} --region ${region} --outbox-table `))
    skip(1000)
    await replay(system, { ...options, group: 'g' })
    expect((await readStatus(system)).notes).toEqual([forgotten])
  }
})

it('`forget` does not warn about an empty queue that the event was not routed to', async () => {
  const { order, write, relayPending, system } = await open(
    {},
    { parcels: { handlers: [on('parcel.lost', 'track', () => {})] } },
  )
  const queuesOf = async (key: string, { consumers } = system) =>
    (await forget({ ...system, consumers }, { source: 'shop', key }, ANN)).remains?.map(({ name }) => name)
  await order('1')
  expect(await queuesOf('1')).toBeUndefined()
  // With the first consumer omitted below, the event's destination is unknown to `forget`, as an event bus would be.
  await order('2')
  expect(await queuesOf('2', { ...system, consumers: system.consumers.slice(1) })).toBeUndefined()
  await write({ type: 'parcel.lost', key: 'queued' }).then(relayPending)
  for (const _ of ['first', 'second']) expect(await queuesOf('queued')).toEqual(['parcels.fifo'])
})

it.each([
  ["trusts an event's destinations that were recorded in the same second as the erasure", 0, [], true],
  ["ignores an event's destinations that were recorded after the erasure", -1, [], false],
  [
    "ignores a partly sent event's destinations that were recorded in the same second as the erasure",
    0,
    ['shop'],
    false,
  ],
])('to find the queues that may hold erased data, `forget` %s', async (_, offset, accepted, isTrusted) => {
  const { order, scan, system } = await open()
  await order('1')
  const item = (await scan(system.outboxTable ?? '')).find((one) => one.sent) ?? expect.fail()
  const Item = { ...item, ...(accepted.length > 0 && { accepted: { SS: accepted } }) }
  await engine.client.send(new PutItemCommand({ TableName: system.outboxTable, Item }))
  const forgotten = (readSent(item)?.at ?? 0) + offset
  const summary = { pk: item.pk?.S, sk: item.sk?.S, state: 'relayed', forgotten }
  const { sent } = await readDeliveries(checkSystem('forget', system), [{ id: '1', row: { summary } } as never])
  expect(sent.has('1')).toBe(isTrusted)
})

describe("when a consumer's queue looks empty, `forget`", () => {
  const queueUrl = 'http://127.0.0.1/1/mail.fifo'
  const taking = (type: string) => [{ name: 'mail', handlers: [{ name: 'send', types: [type] }], ignore: [] }]
  const direct = [{ to: [{ queueUrl }] }]

  it.each([
    ["warns about the queue if the event's destinations were not recorded", undefined, taking('other'), direct, true],
    ['warns about the queue if the event was sent to it', [queueHash(queueUrl)], taking('other'), direct, true],
    [
      'warns about the queue if the event went to a bus and the consumer subscribes to its type',
      ['bus'],
      taking('t'),
      [],
      true,
    ],
    ['warns about the queue if the event went to a bus that may forward to that queue', ['bus'], [], [], true],
    [
      'warns about the queue if the event went to a bus and the ledger cannot be read',
      ['bus'],
      undefined,
      undefined,
      true,
    ],
    [
      'does not warn if the event went to a bus and the consumer subscribes only to other types',
      ['bus'],
      taking('other'),
      [],
      false,
    ],
    [
      'does not warn if the event went only to a bus and the queue gets its events directly from the relay',
      ['bus'],
      [],
      direct,
      false,
    ],
  ])('%s', (_, to, manifests, routes, isNamed) => {
    const deliveries = { routes, sent: new Map(to && [['1', { at: 0, to }]]) }
    const consumer = { queueUrl, queueUrls: [queueUrl], manifests }
    const event = { id: '1', row: { summary: { type: 't' } } }
    expect(wasNotMeantFor(deliveries as never, consumer as never, event as never)).toBe(!isNamed)
  })
})

describe('when a queue has an unrelated message in flight, `forget`', () => {
  const slow = on('parcel.lost', 'track', () => Promise.reject(retryLater({ seconds: 3600 })))
  const queuesOf = async (system: OutboxSystem, key = '1') =>
    (await forget(system, { source: 'shop', key }, ANN)).remains?.map(({ name }) => name)

  it('warns about the queue only if the erased event may have been sent there', async () => {
    const { order, write, run, relayPending, skip, system } = await open({}, { parcels: { handlers: [slow] } })
    await order('1')
    skip(5 * DAY)
    await write({ type: 'parcel.lost', key: 'other' })
    await run()
    await write({ type: 'parcel.lost', key: 'queued' }).then(relayPending)
    skip(2000)
    expect(await queuesOf(system)).toBeUndefined()
    expect(await queuesOf(system, 'queued')).toEqual(['parcels.fifo'])
    // With `shop` omitted, its queue is an unknown destination. It could be an event bus that forwards to `parcels`.
    expect(await queuesOf({ ...system, consumers: system.consumers.slice(1) })).toEqual(['parcels.fifo'])
  })

  it.each([
    ['reports no remaining data for an event whose type the consumer ignores', undefined, undefined],
    ['reports that an event of an ignored type may be queued behind a retry in its group', 'g', ['shop.fifo']],
  ])('%s', async (_, group, queues) => {
    const { write, run, skip, system, deployRoutes, deploy, handler } = await open({
      handlers: [slow],
      ignore: ['order.placed'],
    })
    deployRoutes({ handlers: [slow, handler('pay')], ignore: [] })
    await write({ type: 'parcel.lost', group: 'g' })
    await write({ key: '1', ...(group && { group }) })
    await run()
    skip(2000)
    expect(await queuesOf(system), 'the function may not have started').toEqual(['shop.fifo'])
    deploy()
    await run(130 * MINUTE)
    expect(await queuesOf(system)).toEqual(queues)
  })
})
