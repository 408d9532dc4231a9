import { describe, expect, it } from 'vitest'
import { runs, seeds } from '../runs.ts'
import { type FaultPlan, playFault, SHAPES, type Shape } from './brief-fault.ts'
import { longestDelay, openRoutesWorld, type Written } from './world.ts'

const { seed } = runs(1)
const ALL_SHAPES = Object.keys(SHAPES) as Shape[]
const SOUND = { lost: 0, reordered: 0, duplicates: 0 }

async function expectBriefDelay(plan: FaultPlan) {
  const result = await playFault({ seed, ...plan })
  expect(result).toMatchObject(SOUND)
  expect(result.caughtUpSeconds).toBeLessThanOrEqual(2 * plan.seconds + 5)
  return result
}

describe.each(ALL_SHAPES)('with %s, events arrive within 2T + 5 seconds', (shape) => {
  it.each([
    [0.5, 20],
    [5, 20],
    [25, 1],
    [60, 1],
  ])('if one of two queues throttles for %d seconds, at %d events a second', async (seconds, rate) => {
    const { otherSeconds, longestChain } = await expectBriefDelay({ shape, seconds, rate })
    expect(otherSeconds).toBeLessThan(5)
    expect(longestChain).toBeLessThanOrEqual(shape === 'timers' ? 12 : 4)
  })

  it('if two queues deny for 5 seconds', async () => {
    const plan = { shape, seconds: 5, rate: 20, code: 'AccessDenied', alsoFails: 'other' } as const
    expect((await expectBriefDelay(plan)).otherSeconds).toBeLessThan(15)
  })

  it('and once each, if a slow webhook fails', async () => {
    await expectBriefDelay({ shape, seconds: 10, rate: 1, kinds: ['webhook', 'queue'], successMs: 300, errorMs: 300 })
  })
})

it.each(seeds(5))(
  '25 seconds of throttling leave none of 20 events a second to the sweeper (seed %d)',
  async (seed) => {
    expect(await expectBriefDelay({ seed, seconds: 25, rate: 20 })).toMatchObject({ swept: 0 })
  },
)

it.each(ALL_SHAPES)(
  'with %s, an outage of SQS of 8 seconds beside an idle queue causes a brief delay',
  async (shape) => {
    const result = await playFault({
      seed,
      shape,
      seconds: 8,
      rate: 1,
      code: 'InternalError',
      alsoFails: 'sqs',
      otherGets: 'none',
    })
    expect(result).toMatchObject(SOUND)
    // A timer whose own wake-up could not be queued waits for the next sweep.
    expect(result.caughtUpSeconds).toBeLessThanOrEqual(shape === 'timers' ? 8 + 65 : 2 * 8 + 5)
  },
)

describe('a healthy destination waits less than 5 seconds', () => {
  const gone = { seconds: 200, kinds: ['webhook', 'queue'], code: 'Error', otherGets: 'own' } as const

  it.each<[string, FaultPlan]>([
    ['beside a webhook that is gone', { ...gone, rate: 1 }],
    ['beside a webhook that is gone, with rare events', { ...gone, rate: 0.05 }],
    ['without the hand-over queue', { seconds: 25, rate: 1, shape: 'busy groups', otherGets: 'own', handOvers: false }],
    ['if it is a topic, and SQS is down', { ...gone, rate: 1, kinds: ['queue', 'topic'], alsoFails: 'sqs' }],
  ])('%s', async (_, plan) => {
    const result = await playFault({ seed, ...plan })
    expect(result).toMatchObject(SOUND)
    expect(result.otherSeconds).toBeLessThan(5)
  })
})

it.each<[string, Partial<FaultPlan>]>([
  ['timers', { shape: 'timers' }],
  ['hand-overs', { shape: 'groups with gaps', maxConcurrency: 2 }],
])('if most %s share a batch with a retry, they are retried, and no chain exceeds 12 invocations', async (_, more) => {
  const plan = { seed, rate: 2, gatherMs: 1000, ...more }
  expect(await playFault({ ...plan, seconds: 60 })).toMatchObject({ ...SOUND, swept: 0 })
  const { longestChain } = await playFault({ ...plan, seconds: 150 })
  expect(longestChain).toBeGreaterThan(4)
  expect(longestChain).toBeLessThanOrEqual(12)
})

it("retries do not pile up in front of a group's new events if each error takes 300 ms", async () => {
  const { otherSeconds } = await expectBriefDelay({ shape: 'busy groups', seconds: 60, rate: 1, errorMs: 300 })
  expect(otherSeconds).toBeLessThan(12)
})

it.each<[string, Partial<FaultPlan>]>([
  ['do not exist', { handOvers: false }],
  ['always fail', { refusesHandOvers: () => true }],
  ['fail during the fault', { alsoFails: 'hand-overs' }],
])('the retries of a busy group send no duplicates if hand-overs %s', async (_, more) => {
  const plan = { seed, shape: 'busy groups', seconds: 25, rate: 20, code: 'InternalError', ...more } as const
  expect(await playFault(plan)).toMatchObject(SOUND)
})

it('a group waits only for its next retry if one hand-over fails', async () => {
  let handOvers = 0
  const refusesHandOvers = (): boolean => handOvers++ === 0
  const result = await playFault({
    seed,
    shape: 'quiet groups',
    seconds: 2,
    rate: 1,
    code: 'InternalError',
    refusesHandOvers,
  })
  expect(result).toMatchObject(SOUND)
  expect(result.caughtUpSeconds).toBeLessThan(10)
})

it('a healthy relay sends no hints', async () => {
  const result = await playFault({ seconds: 0, rate: 20, shape: 'quiet groups' })
  expect(result).toMatchObject({ ...SOUND, wakeUps: 0, handOvers: 0 })
})

describe('beside an idle queue,', () => {
  function open(kind: 'queue' | 'webhook') {
    const world = openRoutesWorld(seed)
    const service = world.service(kind, 'orders')
    const idle = { type: 'idle', to: world.service('queue', 'idle').named('idle') }
    world.start([{ type: ['placed', 'denied'], to: service.named('orders') }, idle])
    const fail = (code: string | undefined): void => {
      service.failsRequest = () => code
    }
    const writeFor = async (seconds: number, types = ['placed']): Promise<Written[]> => {
      const { length } = world.written
      for (let n = 0; n < seconds; n += 1) {
        for (const type of types) world.write(type)
        await world.pass(1)
      }
      return world.written.slice(length)
    }
    return { ...world, service, fail, writeFor }
  }

  it.each([
    ['for a slow webhook', 'webhook', '', 400, 60],
    ['in one group', 'queue', 'import', 0, 20],
  ] as const)('a burst %s is sent once, and before the sweeper comes', async (_, kind, group, extraMs, bound) => {
    const { service, fail, write, pass } = open(kind)
    service.extraMs = () => extraMs
    fail('InternalError')
    const burst = Array.from({ length: 473 }, () => write('placed', { group }))
    await pass(1.5)
    fail(undefined)
    await pass(200)
    expect(longestDelay(service, burst)).toBeLessThan(bound)
    expect(service.duplicates).toBe(0)
  })

  it('a lasting fault gets no more retries, but a new fault after a quiet minute does', async () => {
    const { service, fail, writeFor, pass, counts } = open('queue')
    fail('QueueDoesNotExist')
    await writeFor(300)
    counts.wakeUps = 0
    await writeFor(60)
    expect(counts.wakeUps).toBe(0)
    fail(undefined)
    await pass(200)
    fail('RequestThrottled')
    const events = await writeFor(5)
    fail(undefined)
    await pass(200)
    expect(longestDelay(service, events)).toBeLessThan(10)
  })

  it('a type that is denied for good gets no more retries, although other types are accepted', async () => {
    const { service, writeFor, counts } = open('queue')
    service.failsEntry = ({ type }) => (type === 'denied' ? 'AccessDenied' : undefined)
    await writeFor(300, ['placed', 'denied'])
    counts.wakeUps = 0
    await writeFor(60, ['placed', 'denied'])
    expect(counts.wakeUps).toBe(0)
  })
})
