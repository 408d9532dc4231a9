import { expect, it } from 'vitest'
import { readDevMap } from '../../../src/console/views/dev-map.ts'
import { declaredTypes } from '../../../src/deployment/declared-types.ts'
import { pickOpsFields, readDeployedOutboxes } from '../../../src/deployment/deployed-names.ts'
import { relayEnvironment } from '../../../src/deployment/settings.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createManifests } from '../../../src/ledger/manifests/dynamo-manifests.ts'
import { readMap } from '../../../src/ops/map/read-map.ts'
import { createSweeper } from '../../../src/relay/index.ts'
import { startLossySystem } from '../../support/setups/lossy-system.ts'

const QUIET = { info: () => {}, warn: () => {}, error: () => {} }
const paid = { source: 'payment', type: 'order.paid', data: {} }
const charge = on('order.placed', 'charge', (_, ctx) => ctx.commit([], { events: [paid] }))

/**
 * Sets up three consumers. `payment` and `shipping` have handled an event, and `mail` has not. The handler
 * `payment/refund` has never run.
 */
async function openShop() {
  const world = await startLossySystem({
    payment: { handlers: [charge, on(['order.returned', 'order.lost'], 'refund', () => {})] },
    shipping: { handlers: [on('order.paid', 'ship', () => {})] },
    mail: { handlers: [on('order.shipped', 'notify', () => {})] },
  })
  await world.deliver({})
  return world
}

const arrows = ({ links }: Awaited<ReturnType<typeof readMap>>): readonly string[] =>
  links.map(({ from, to }) => `${from} > ${to}`).sort()

it("the console's service map shows how events flow between sources and handlers", async () => {
  const world = await openShop()
  const { dynamo: client, sqs, outboxTable: tableName, consumers } = world.system
  const [payment, shipping, mail] = consumers.map(({ queueUrl }) => createSqsPublisher({ client: sqs, queueUrl }))
  const news = createSqsPublisher({ client: sqs, queueUrl: world.queue.url.replace('payment', 'news'), name: 'News' })
  const routes = [
    { source: 'shop', type: ['order.placed', 'order.returned'], to: payment },
    { type: 'order.paid', to: shipping },
    { type: 'order.shipped', to: mail },
    { source: 'payment', to: news },
    { type: 'order.viewed', to: [] },
  ] as never
  await createSweeper({ client, tableName, routes, logger: QUIET })({}, { getRemainingTimeInMillis: () => 60_000 })
  const outline = { name: 'jobs', handlers: [{ name: 'resize', types: ['photo.added'] }], ignore: [] }
  await createManifests(world.ledger, 86_400)({ outline, version: 'v1' })

  const declared = { shipping: ['shipping/ship', 'shipping/track'], mail: ['mail/notify'] } as Record<string, string[]>
  const system = {
    ...world.system,
    dynamo: world.dynamoWith((name) => expect(name).toMatch(/^(Query|Scan)$/), { mayBeUnmet: true }),
    consumers: consumers.map((one) => ({ ...one, ...(declared[one.name] && { handlers: declared[one.name] }) })),
  }
  const map = await readMap(system as never, () => Promise.reject(new Error('not needed')))
  expect(map).toEqual({
    sources: [
      { name: '', types: ['order.paid', 'order.shipped'] },
      { name: 'payment', types: [] },
      { name: 'shop', types: ['order.placed', 'order.returned'] },
    ],
    consumers: [
      {
        name: 'payment',
        detail: 'order.placed, order.returned from shop',
        handlers: [
          { name: 'payment/charge', takes: ['order.placed'], writes: ['order.paid'] },
          { name: 'payment/refund', takes: ['order.lost', 'order.returned'], writes: [], unrouted: ['order.lost'] },
        ],
      },
      {
        name: 'shipping',
        detail: 'order.paid from any source',
        handlers: [
          { name: 'shipping/ship', takes: ['order.paid'], writes: [] },
          { name: 'shipping/track', takes: [], writes: [] },
        ],
      },
      {
        name: 'mail',
        detail: 'order.shipped from any source',
        handlers: [{ name: 'mail/notify', takes: [], writes: [] }],
        note: expect.stringMatching(/^The types of its handlers are not known: it has had no event yet/),
      },
      { name: 'jobs', detail: 'a worker', handlers: [{ name: 'jobs/resize', takes: ['photo.added'], writes: [] }] },
    ],
    links: expect.any(Array),
    others: [{ name: 'News', detail: 'all types from payment' }],
    sampled: false,
    unchecked: [],
  })
  expect(arrows(map)).toEqual([
    ' > shipping/ship',
    'payment/charge > shipping/ship',
    'shop > payment/charge',
    'shop > payment/refund',
  ])
})

it("the service map falls back to the relay's environment variables for the routes", async () => {
  const world = await openShop()
  const { system } = world
  const routes = [{ type: 'order.placed', to: [{ kind: 'sqs', name: 'Payment', queueUrl: world.queue.url }] }]
  const relay = { environment: relayEnvironment({ tableName: system.outboxTable, routes }) }
  expect((await readMap(system, async () => ({ relay }) as never)).consumers).toMatchObject([
    { detail: 'order.placed from any source' },
    { note: expect.stringMatching(/^No route leads straight to its queue/) },
    { handlers: [], note: expect.stringMatching(/^Its handlers are not known/) },
  ])

  const unrouted = await readMap(system, () => Promise.reject(new Error('down')))
  expect(unrouted).toMatchObject({ unchecked: ['the routes of the relay (Error)'] })
  expect(arrows(unrouted)).toEqual(['payment/charge > shipping/ship', 'shop > payment/charge'])
  expect(JSON.stringify(unrouted)).not.toMatch(/unrouted|No route/)

  const dynamo = world.dynamoWith(() => Promise.reject(Object.assign(new Error(), { name: 'AccessDeniedException' })))
  const denied = await readMap({ ...system, dynamo }, undefined)
  expect(denied.consumers[0]?.note).toBe('Its handlers are not known: you may not read its ledger.')
  expect(denied.unchecked).toContainEqual(expect.stringMatching(/^the routes: /))
})

it('the service map reads event types from SSM for a handler that has never run', async () => {
  const { system } = await openShop()
  const outline = (types: string[]) => ({ name: 'mail', handlers: [{ name: 'notify', types }], ignore: [] })
  const content = { ...system.consumers[2], kind: 'consumer', handler: 'f', handlers: ['mail/notify'] }
  const value = JSON.stringify({ ...content, takes: declaredTypes(outline(['order.shipped'])) })
  const [mail] = readDeployedOutboxes([{ name: '/dynamodb-outbox/Shop/Mail', value }])[0]?.consumers ?? []
  const map = await readMap({ ...system, consumers: [pickOpsFields(mail as never)] }, undefined, mail?.takes)
  expect(map.consumers[0]).toEqual({
    name: 'mail',
    detail: '',
    handlers: [{ name: 'mail/notify', takes: ['order.shipped'], writes: [] }],
  })
  expect(declaredTypes(outline(Array.from({ length: 300 }, (_, n) => `order.step${n}`)))).toBeUndefined()
})

it("the service map infers handlers from handled events if the ledger has no list of the consumer's handlers", async () => {
  const world = await openShop()
  const dynamo = {
    ...world.system.dynamo,
    send: async (command: object) =>
      command.constructor.name === 'QueryCommand' ? { Items: [] } : world.system.dynamo.send(command as never),
  }
  const map = await readMap({ ...world.system, dynamo } as never, undefined)
  expect(map.sources).toEqual([{ name: 'shop', types: ['order.placed'] }])
  expect(map.consumers[0]).toMatchObject({
    handlers: [{ name: 'payment/charge', takes: ['order.placed'], writes: ['order.paid'] }],
    note: expect.stringContaining('sample'),
  })
})

it('in `dev`, the service map shows the paths that events actually took between sources and handlers', async () => {
  const { system } = await openShop()
  const map = await readDevMap(
    system,
    system.consumers.map(({ name }) => ({ name, file: `${name}.ts` })),
  )
  expect(arrows(map)).toEqual(['payment/charge > shipping/ship', 'shop > payment/charge'])
  expect(map.consumers[0]?.handlers).toEqual([
    { name: 'payment/charge', takes: ['order.placed'], writes: ['order.paid'] },
  ])
})
