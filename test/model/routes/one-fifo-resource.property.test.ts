import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { runs } from '../runs.ts'
import type { Kind, Sent, Service } from './services.ts'
import { longestDelay, openRoutesWorld } from './world.ts'

const TYPES = ['placed', 'paid', 'both', 'other']

/** `placed` and `paid` reach one resource under two names. Another queue gets `paid` and `other`. */
function open(kind: Kind, seed: number, handOvers: boolean) {
  const world = openRoutesWorld(seed)
  const [shared, other] = [world.service(kind, 'orders'), world.service('queue', 'other')]
  const routes = [
    { type: ['placed', 'both'], to: shared.named('placed') },
    { type: ['paid', 'other'], to: other.named('other') },
    { type: ['paid', 'both'], to: shared.named('paid') },
  ]
  world.start(routes, { handOvers })
  return { ...world, shared, other }
}

function expectInOrder({ arrivals }: Service, owed: readonly Sent[]): void {
  const byGroup = (events: readonly Sent[]) =>
    Object.groupBy(
      events.map(({ group, n }) => [group, n] as const),
      ([group = '']) => group,
    )
  expect(byGroup(arrivals)).toEqual(byGroup(owed))
}

const step = fc.record({
  group: fc.constantFrom('g', 'g', 'h'),
  types: fc.array(fc.constantFrom(...TYPES), { minLength: 1, maxLength: 4 }),
  count: fc.constantFrom(1, 2, 5, 30),
  isMissed: fc.constantFrom(false, false, false, true),
  failing: fc.constantFrom('', '', 'placed', 'paid', 'both'),
  isOtherDown: fc.constantFrom(false, false, true),
  seconds: fc.constantFrom(0.02, 1, 10, 190),
})

describe.each(['queue', 'topic', 'bus-v2'] as const)('a FIFO %s with two destination names', (kind) => {
  it('gets each group in order, whichever events fail, are rejected or are missed', async () => {
    const plans = [fc.array(step, { minLength: 2, maxLength: 6 }), fc.nat(), fc.boolean()] as const
    const property = fc.asyncProperty(...plans, async (steps, seed, handOvers) => {
      const { shared, other, ...world } = open(kind, seed, handOvers)
      const rejection = { queue: 'InvalidMessageContents', topic: 'ParameterValueInvalid', 'bus-v2': undefined }[kind]
      const rejects = ({ n }: Sent) => (n % 11 === 0 ? rejection : undefined)
      shared.losesAnswer = () => world.clock.random() < 0.03
      for (const { group, types, count, isMissed, failing, isOtherDown, seconds } of steps) {
        shared.failsEntry = (event) => (event.type === failing ? 'InternalError' : rejects(event))
        other.failsRequest = () => (isOtherDown ? 'QueueDoesNotExist' : undefined)
        for (let n = 0; n < count; n += 1) world.write(types[n % types.length] ?? '', { group, isMissed })
        await world.pass(seconds)
      }
      shared.failsEntry = rejects
      shared.losesAnswer = () => false
      other.failsRequest = () => undefined
      await world.pass(250)
      expectInOrder(
        shared,
        world.written.filter((event) => event.type !== 'other' && !rejects(event)),
      )
      expectInOrder(
        other,
        world.written.filter(({ type }) => type === 'paid' || type === 'other'),
      )
      expect(world.pending()).toBe(0)
    })
    await fc.assert(property, runs(25))
  }, 120_000)

  it('gets a busy group in order through a hand-over', async () => {
    const { shared, ...world } = open(kind, 1, true)
    for (let n = 0; n < 60; n += 1) world.write(n % 3 === 0 ? 'paid' : 'placed', { group: 'g' })
    await world.pass(10)
    expect(world.counts.handOvers).toBeGreaterThan(0)
    expectInOrder(shared, world.written)
  })

  it('holds back both names while one fails, and delays no other group or destination', async () => {
    const { shared, other, ...world } = open(kind, 1, true)
    shared.failsEntry = ({ n }) => (n === 1 ? 'InternalError' : undefined)
    const [, paid] = [world.write('placed', { group: 'g' }), world.write('paid', { group: 'g' })]
    await world.pass(5)
    const [later, free] = [world.write('paid', { group: 'g' }), world.write('paid', { group: 'h' })]
    await world.pass(200)
    expect(shared.arrivals.map(({ n }) => n)).toEqual([free.n])
    // A released relay would send the group's next row to any name in `ahead`.
    expect(world.ahead()).toEqual(['other'])
    expect(longestDelay(other, [paid, later, free])).toBeLessThan(2)
    shared.failsEntry = () => undefined
    await world.pass(61)
    expectInOrder(shared, world.written)
  })
})
