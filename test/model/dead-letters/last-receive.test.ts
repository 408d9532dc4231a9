import { describe, expect, it } from 'vitest'
import {
  type HandlerContext,
  type HandlerOptions,
  on,
  permanentError,
  retryLater,
} from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import * as ops from '../../../src/ops/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import type { Process } from '../simulator/process.ts'
import { count, nameOf, openSite } from '../simulator/site.ts'

const by = 'me'

/** Simulates a Lambda consumer whose handler awaits `before` and then commits the event. */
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

describe('a consumer whose messages approach the SQS maxReceiveCount', () => {
  it.for([
    ['a rate limit', { rateLimit: { runs: 1, perSeconds: 3 } }, 0],
    ['a slow handler', {}, 16_000],
  ] as const)('keeps a redriven group in order when %s delays the events', async ([, options, ms]) => {
    const parked = 70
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
    expect(site.dead()).toEqual([])
    expect(site.deadLetters.depth().visible).toBe(0)
    expect(site.effects).toEqual(upTo(parked).map((n) => `h g${n}`))
    expect(site.violations).toEqual([])
  })

  it('runs all 1,300 parked events of a rate-limited group after one redrive', async () => {
    let isBroken = true
    const options = { rateLimit: { runs: 1, perSeconds: 3 }, onDeadLetter: 'hold' } as const
    const site = open(() => isBroken && fail(permanentError('no')), options)
    for (const _ of upTo(1300)) site.write('g')
    await site.pass(30 * MINUTE)
    isBroken = false
    await site.redrive()
    await site.pass(90 * MINUTE)
    expect(site.effects).toEqual(upTo(1300).map((n) => `h g${n}`))
    expect(site.dead()).toEqual([])
    expect(site.violations).toEqual([])
  })

  it.for([
    ['FIFO', {}],
    ['standard', { isStandard: true }],
  ] as const)('dead-letters only the failing event of a group on a %s queue', async ([, queue]) => {
    const site = open((name) => name === 'g1' && fail(new Error('broken')), { onDeadLetter: 'continue' }, queue)
    for (const _ of upTo(10)) site.write('g')
    await site.useUpReceives(949)
    await site.pass(MINUTE)
    expect(site.effects.length).toEqual(9)
    expect(site.dead().length).toEqual(1)
    expect(site.dead()[0]?.runs).toEqual(2)
    expect(site.deadLetters.depth().visible).toBe(1)
  })

  it('retries a failed event before the next event of its group', async () => {
    const failing = new Set(['g2'])
    const site = open((name) => failing.delete(name) && fail(new Error('once')))
    for (const _ of upTo(3)) site.write('g')
    await site.useUpReceives(949)
    await site.pass(MINUTE)
    expect(site.effects).toEqual(['h g1', 'h g2', 'h g3'])
  })

  it.for([
    ['repeated retryLater calls', 0, {}],
    ['one retryLater call', 949, { seconds: 12.9 * 86_400 }],
  ] as const)('handles an event that was postponed for almost 13 days by %s', async ([, receives, wait]) => {
    const site = open((_, { clock }) => clock.now() < end && fail(retryLater(wait)))
    const end = site.scheduler.now() + 12.7 * DAY
    site.write('g')
    if (receives > 0) await site.useUpReceives(receives)
    await site.pass(14 * DAY)
    expect(site.effects).toEqual(['h g1'])
  })

  it('dead-letters an event at the 1,000th receive if the handler always throws retryLater', async () => {
    const site = open(() => fail(retryLater()))
    site.write('g')
    await site.useUpReceives(990)
    await site.pass(7 * DAY)
    expect(site.dead()).toMatchObject([{ failure: expect.stringContaining('received 1000 times') }])
  })

  it('handles an event after the handler was paused for almost 13 days', async () => {
    const site = open(() => {})
    await site.operate((system) => ops.pause(system, { name: 'c/h', by }))
    site.write('g')
    await site.useUpReceives(949)
    await site.pass(12.7 * DAY)
    await site.operate((system) => ops.resume(system, { name: 'c/h' }))
    await site.pass(DAY)
    expect(site.effects).toEqual(['h g1'])
  })

  it('handles an event after a ten-minute pause of the handler expires', async () => {
    const site = open(() => {})
    const until = site.scheduler.now() + 10 * MINUTE
    await site.operate((system) => ops.pause(system, { name: 'c/h', by, until }))
    site.write('g')
    await site.useUpReceives(949)
    await site.pass(DAY)
    expect(site.effects).toEqual(['h g1'])
    expect(site.dead()).toEqual([])
  })

  it('handles events after a rate-limited handler pauses itself with retryLater', async () => {
    let runs = 0
    const site = open(() => ++runs === 1 && fail(retryLater({ seconds: 60, all: true })), {
      rateLimit: { runs: 3, perSeconds: 1 },
    })
    for (const group of ['a', 'b']) site.write(group)
    await site.useUpReceives(949)
    await site.pass(DAY)
    expect(site.effects.toSorted()).toEqual(['h a1', 'h b1'])
    expect(site.dead()).toEqual([])
  })

  it('does not dead-letter an event while a timed-out handler is still running', async () => {
    const site = open((name) => name === 'g1' && new Promise(() => {}), { timeoutSeconds: 3 })
    for (const _ of upTo(2)) site.write('g')
    await site.useUpReceives(949)
    await site.pass(8000)
    expect(site.rows().map(({ attempts }) => attempts)).toEqual([1])
    expect(site.dead()).toEqual([])
  })

  it('handles a redriven event that retryLater postponed for 13 days', async () => {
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
