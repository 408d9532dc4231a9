import { describe, expect, it } from 'vitest'
import { type HandlerContext, type HandlerOptions, on, permanentError, retryLater } from '../../src/consumer/index.ts'
import type { Event } from '../../src/event/event.ts'
import { stateOf } from '../../src/ledger/state.ts'
import * as ops from '../../src/ops/index.ts'
import { upTo } from '../support/up-to.ts'
import { TRIES_ALL, volume } from './runs.ts'
import type { Process } from './stage/process.ts'
import { count, DAY, MINUTE, nameOf, openSite } from './stage/site.ts'

const by = 'me'

/** Each event commits once `before` has returned. */
function open(before: (name: string, process: Process) => unknown, options: HandlerOptions = {}, more = {}) {
  const handlers = (process: Process) => {
    const handle = async (event: Event, context: HandlerContext) => {
      await before(nameOf(event), process)
      await count('h', event, context)
    }
    return [on('t', 'h', handle, options)]
  }
  const site = openSite({ runner: 'Lambda consumer', handlers, ...more })
  const redrive = () => site.operate((system) => ops.redrive(system, { select: { all: true }, by }))
  return { ...site, redrive, dead: () => site.rows().filter((row) => stateOf(row) === 'dead') }
}

const fail = (error: Error): never => {
  throw error
}

describe('a message whose receives run out', () => {
  it.for([
    ['a rate limit', { rateLimit: { runs: 1, perSeconds: 3 } }, 0],
    ['a slow handler', {}, 16_000],
  ] as const)(
    'makes the head of its hold a dead letter under %s, and a redrive goes on in order',
    async ([, options, ms]) => {
      const parked = volume(70, 40)
      let isBroken = true
      const site = open((_, { clock }) => (isBroken ? fail(permanentError('no')) : clock.sleep(ms)), {
        ...options,
        onDeadLetter: 'hold',
      })
      for (const _ of upTo(parked)) site.write('g')
      await site.pass(MINUTE)
      isBroken = false
      await site.redrive()
      await site.useUpReceives(940)
      await site.pass(30 * MINUTE)
      expect(site.dead()).toMatchObject([
        { event: { sequence: site.effects.length + 1 }, failure: expect.stringContaining('received 950 times') },
      ])
      const { items } = await site.operate((system) => ops.listDeadLetters(system))
      expect(items.filter(({ handler }) => handler === 'sqs')).toEqual([])
      await site.redrive()
      await site.pass(30 * MINUTE)
      expect([site.effects, site.breaches]).toEqual([upTo(parked).map((n) => `h g${n}`), []])
    },
  )

  it.runIf(TRIES_ALL)('leaves none of 1,300 parked events behind at one in 3 s', async () => {
    let isBroken = true
    const options = { rateLimit: { runs: 1, perSeconds: 3 }, onDeadLetter: 'hold' } as const
    const site = open(() => isBroken && fail(permanentError('no')), options)
    for (const _ of upTo(1300)) site.write('g')
    await site.pass(30 * MINUTE)
    isBroken = false
    await site.redrive()
    await site.pass(90 * MINUTE)
    expect(site.dead()).toMatchObject([{ failure: expect.stringContaining('received 950 times') }])
    await site.redrive()
    await site.pass(30 * MINUTE)
    expect([site.effects, site.dead(), site.breaches]).toEqual([upTo(1300).map((n) => `h g${n}`), [], []])
  })

  it.for([{}, { isStandard: true }])('runs for the last time, and the events behind it survive: %j', async (queue) => {
    const site = open((name) => name === 'g1' && fail(new Error('broken')), {}, queue)
    for (const _ of upTo(10)) site.write('g')
    await site.useUpReceives(949)
    await site.pass(MINUTE)
    expect([site.effects.length, site.dead().length, site.dead()[0]?.runs]).toEqual([9, 1, 2])
    expect(site.deadLetters.depth().visible).toBe(1)
  })

  it('leaves a further receive to an event that fails behind it', async () => {
    const failing = new Set(['g2'])
    const site = open((name) => failing.delete(name) && fail(new Error('once')))
    for (const _ of upTo(3)) site.write('g')
    await site.useUpReceives(949)
    await site.pass(MINUTE)
    expect(site.effects).toEqual(['h g1', 'h g2', 'h g3'])
  })

  it.for([
    ['again and again', 0, {}],
    ['at once, after 949 receives', 949, { seconds: 12.9 * 86_400 }],
  ] as const)('still waits for 13 days if its handler asks %s', async ([, receives, wait]) => {
    const site = open((_, { clock }) => clock.now() < end && fail(retryLater(wait)))
    const end = site.scheduler.now() + 12.7 * DAY
    site.write('g')
    if (receives > 0) await site.useUpReceives(receives)
    await site.pass(14 * DAY)
    expect(site.effects).toEqual(['h g1'])
  })

  it('is stored as a dead letter at the 1,000th, however long its waits are', async () => {
    const site = open(() => fail(retryLater()))
    site.write('g')
    await site.useUpReceives(990)
    await site.pass(7 * DAY)
    expect(site.dead()).toMatchObject([{ failure: expect.stringContaining('received 1000 times') }])
  })

  it('still waits for 13 days while its handler is paused', async () => {
    const site = open(() => {})
    await site.operate((system) => ops.pause(system, { name: 'c/h', by }))
    site.write('g')
    await site.useUpReceives(949)
    await site.pass(12.7 * DAY)
    await site.operate((system) => ops.resume(system, { name: 'c/h' }))
    await site.pass(DAY)
    expect(site.effects).toEqual(['h g1'])
  })

  it('runs after a short pause', async () => {
    const site = open(() => {})
    const until = site.scheduler.now() + 10 * MINUTE
    await site.operate((system) => ops.pause(system, { name: 'c/h', by, until }))
    site.write('g')
    await site.useUpReceives(949)
    await site.pass(DAY)
    expect([site.effects, site.dead()]).toEqual([['h g1'], []])
  })

  it('runs after a pause that begins while it waits for its slot', async () => {
    let runs = 0
    const site = open(() => ++runs === 1 && fail(retryLater({ seconds: 60, all: true })), {
      rateLimit: { runs: 3, perSeconds: 1 },
    })
    for (const group of ['a', 'b']) site.write(group)
    await site.useUpReceives(949)
    await site.pass(DAY)
    expect([site.effects.toSorted(), site.dead()]).toEqual([['h a1', 'h b1'], []])
  })

  it('is not given up while its handler ignores the time limit, because that frees its group', async () => {
    const site = open((name) => name === 'g1' && new Promise(() => {}), { timeoutSeconds: 3 })
    for (const _ of upTo(2)) site.write('g')
    await site.useUpReceives(949)
    await site.pass(8000)
    expect([site.rows().map(({ attempts }) => attempts), site.dead()]).toEqual([[1], []])
  })

  it('still waits for 13 days for a parked event', async () => {
    let isBroken = true
    const site = open(
      (_, { clock }) => (isBroken ? fail(permanentError('no')) : clock.now() < end && fail(retryLater())),
      { onDeadLetter: 'hold' },
    )
    const end = site.scheduler.now() + 13 * DAY
    site.write('g')
    await site.pass(MINUTE)
    isBroken = false
    await site.redrive()
    await site.useUpReceives(500)
    await site.pass(14 * DAY)
    expect(site.effects).toEqual(['h g1'])
  })
})
