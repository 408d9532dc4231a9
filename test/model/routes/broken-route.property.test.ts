import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { runs } from '../runs.ts'
import type { Kind } from './services.ts'
import { longestDelay, openRoutesWorld, type Written } from './world.ts'

type World = ReturnType<typeof openRoutesWorld>

/** Bursts of events, in which `broken` ones come before `healthy` ones. */
const traffic = fc.record({
  seed: fc.nat(),
  isGrouped: fc.boolean(),
  bursts: fc.array(
    fc.record({
      broken: fc.constantFrom(0, 1, 1, 4, 120),
      healthy: fc.constantFrom(0, 1, 1, 15),
      seconds: fc.constantFrom(0.05, 1, 5, 40),
    }),
    { minLength: 3, maxLength: 7 },
  ),
})
type Traffic = typeof traffic extends fc.Arbitrary<infer Plan> ? Plan : never

async function play(world: World, { bursts, isGrouped }: Traffic): Promise<Record<string, Written[] | undefined>> {
  for (const { seconds, ...counts } of [...bursts, { broken: 0, healthy: 1, seconds: 15 }]) {
    for (const [type, count] of Object.entries(counts))
      for (let n = 0; n < count; n += 1) world.write(type, { group: isGrouped ? `${type}-${n}` : '' })
    await world.pass(seconds)
  }
  return Object.groupBy(world.written, ({ type }) => type)
}

describe('a bus that denies one type', () => {
  it.each(['alone', 'beside an idle queue'])(
    '%s, delays only the events of that type',
    async (setting) => {
      const property = fc.asyncProperty(traffic, async (plan) => {
        const world = openRoutesWorld(plan.seed)
        const bus = world.service('bus', 'shop')
        const idle = setting === 'alone' ? [] : [{ type: 'idle', to: world.service('queue', 'idle').named('idle') }]
        world.start([{ type: ['broken', 'healthy'], to: bus.named('bus') }, ...idle])
        bus.failsRequest = ({ type }) => (type === 'broken' ? 'AccessDeniedException' : undefined)
        const { healthy = [], broken = [] } = await play(world, plan)
        expect(longestDelay(bus, healthy)).toBeLessThan(10)
        bus.failsRequest = () => undefined
        await world.pass(190)
        expect(bus.arrivals.length).toEqual(healthy.length + broken.length)
        expect(world.pending()).toEqual(0)
      })
      await fc.assert(property, runs(10))
    },
    120_000,
  )

  it('gets the allowed groups of a batch that begins with hundreds of denied ones', async () => {
    const world = openRoutesWorld(1)
    const bus = world.service('bus', 'shop')
    world.start([{ to: bus.named('bus') }])
    bus.failsRequest = ({ type }) => (type === 'denied' ? 'AccessDeniedException' : undefined)
    const events = Array.from({ length: 900 }, (_, n) =>
      world.write(n < 600 ? 'denied' : 'allowed', { group: `g${n}` }),
    )
    await world.pass(15)
    expect(longestDelay(bus, events.slice(600))).toBeLessThan(10)
  })

  it('gets the allowed events that the relay has missed from the next sweep', async () => {
    const world = openRoutesWorld(1)
    const bus = world.service('bus', 'shop')
    world.start([{ to: bus.named('bus') }])
    bus.failsRequest = ({ type }) => (type === 'denied' ? 'AccessDeniedException' : undefined)
    for (let n = 0; n < 600; n += 1) world.write(n % 100 === 0 ? 'denied' : 'allowed', { isMissed: true })
    await world.pass(190)
    expect(bus.arrivals.length).toEqual(594)
    expect(world.pending()).toEqual(6)
  })
})

it.each([
  ['without retries', false, 200],
  ['with four retries in the first minute', true, 400],
])('a bus that denies everything gets few requests %s, however many events wait', async (_, wakeUps, bound) => {
  const world = openRoutesWorld(1)
  const bus = world.service('bus', 'shop')
  world.start([{ to: bus.named('bus') }], { wakeUps })
  bus.failsRequest = () => 'AccessDeniedException'
  for (let n = 0; n < 2000; n += 1) world.write(`type-${n % 5}`)
  await world.pass(60)
  // A healthy bus would have got 200.
  expect(bus.requests).toBeLessThan(bound)
  await world.pass(180)
  bus.requests = 0
  await world.pass(300)
  expect(bus.requests / 5).toBeLessThanOrEqual(22)
})

it.each<[Kind, string]>([
  ['topic', 'NotFoundException'],
  ['topic', 'AuthorizationErrorException'],
  ['topic', 'KMSDisabledException'],
  ['queue', 'QueueDoesNotExist'],
  ['queue', 'KmsNotFound'],
  ['bus-v2', 'ResourceNotFoundException'],
  ['webhook', 'NoSuchBucket'],
])(
  'a %s that fails with %s delays no healthy queue',
  async (kind, code) => {
    const property = fc.asyncProperty(traffic, async (plan) => {
      const world = openRoutesWorld(plan.seed)
      const [gone, queue] = [world.service(kind, 'gone'), world.service('queue', 'healthy')]
      world.start([
        { type: 'broken', to: gone.named('gone') },
        { type: 'healthy', to: queue.named('healthy') },
      ])
      gone.failsRequest = () => code
      const { healthy = [], broken = [] } = await play(world, plan)
      expect(longestDelay(queue, healthy)).toBeLessThan(10)
      gone.failsRequest = () => undefined
      await world.pass(190)
      expect(gone.arrivals.length).toEqual(broken.length)
      expect(world.pending()).toEqual(0)
    })
    const oneAmongOthers = { seed: 1, isGrouped: false, bursts: [{ broken: 1, healthy: 0, seconds: 1 }] }
    await fc.assert(property, { ...runs(4), numRuns: runs(4).numRuns + 1, examples: [[oneAmongOthers]] })
  },
  120_000,
)

it.each([
  ['the only queue', 'InternalError', 1],
  ['the only queue', 'AccessDenied', 1],
  ['one of two queues', 'InternalError', 2],
  ['one of two queues', 'RequestThrottled', 2],
  ['one of two queues', 'KmsThrottled', 2],
])(
  'after %s has failed with %s for 8 seconds, Lambda retries an event that gets no wake-up',
  async (_, code, queues) => {
    const world = openRoutesWorld(1)
    const queue = world.service('queue', 'orders')
    const idle = { type: 'idle', to: world.service('queue', 'idle').named('idle') }
    world.start([{ type: 'placed', to: queue.named('orders') }, idle].slice(0, queues), { wakeUps: queues === 1 })
    queue.failsRequest = () => code
    const event = world.write('placed')
    await world.pass(8)
    queue.failsRequest = () => undefined
    await world.pass(200)
    expect(longestDelay(queue, [event])).toBeLessThan(10)
  },
)

it.each(['another destination', 'the same destination'])(
  'a lasting failure at %s does not leave the events of a short outage to the sweeper',
  async (where) => {
    const world = openRoutesWorld(1)
    const [webhook, other] = [world.service('webhook', 'orders'), world.service('webhook', 'other')]
    const [first, second] = [webhook.named('orders'), other.named('other')]
    world.start([
      { type: 'placed', to: first },
      { type: 'broken', to: where === 'the same destination' ? first : second },
      { type: 'idle', to: second },
    ])
    const end = world.clock.now() + 8000
    const outage = () => (world.clock.now() < end ? 'InternalError' : undefined)
    for (const service of [webhook, other])
      service.failsEntry = ({ type }) => (type === 'broken' ? 'Forbidden' : outage())
    const [placed] = [world.write('placed'), world.write('broken')]
    await world.pass(200)
    expect(longestDelay(webhook, [placed])).toBeLessThan(15)
  },
)

describe.each(['queue', 'bus-v2', 'webhook'] as const)('while 30 events keep failing at a %s, the sweeper', (kind) => {
  const plans = fc.record({ seed: fc.nat(), isGrouped: fc.boolean(), type: fc.constantFrom('failing', 'healthy') })

  async function open({ seed, isGrouped }: { readonly seed: number; readonly isGrouped: boolean }) {
    const world = openRoutesWorld(seed)
    const service = world.service(kind, 'orders')
    world.start([{ to: service.named('orders') }])
    service.failsEntry = ({ n }) => (n <= 30 ? 'SomethingNew' : undefined)
    const write = (type: string) =>
      world.write(type, { group: isGrouped ? `g${world.written.length}` : '', isMissed: true })
    for (let n = 0; n < 30; n += 1) write('failing')
    await world.pass(240)
    return { service, write, pass: world.pass }
  }

  it('sends an event that the relay has missed within about 3 minutes', async () => {
    const property = fc.asyncProperty(plans, async (plan) => {
      const { service, write, pass } = await open(plan)
      const missed = write(plan.type)
      await pass(200)
      expect(longestDelay(service, [missed])).toBeLessThan(185)
    })
    await fc.assert(property, runs(12))
  }, 120_000)

  it('comes back to an event that has failed for a while too', async () => {
    const property = fc.asyncProperty(plans, async (plan) => {
      const { service, write, pass } = await open(plan)
      const late = write(plan.type)
      service.failsEntry = () => 'SomethingNew'
      await pass(300)
      service.failsEntry = ({ n }) => (n <= 30 ? 'SomethingNew' : undefined)
      // Among events of its own type, it must wait until it is part of a probe. A webhook's probe has only one event.
      await pass(plan.type === 'healthy' ? 61 : kind === 'webhook' ? 3600 : 300)
      expect(service.arrivals).toMatchObject([{ n: late.n }])
    })
    await fc.assert(property, runs(4))
  }, 120_000)
})
