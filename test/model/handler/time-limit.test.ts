import { once } from 'node:events'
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
import { MINUTE } from '../../support/durations.ts'
import type { Process } from '../simulator/process.ts'
import { blockEventLoop, count, nameOf, openSite, RUNNERS } from '../simulator/site.ts'

type SiteOptions = Partial<Parameters<typeof openSite>[0]>
type First = (context: HandlerContext, event: Event, process: Process) => unknown

const never = () => new Promise(() => {})

/**
 * Simulates a handler that calls `first` for the event g1. For every other event, it sleeps for `othersMs` and then
 * commits.
 */
function open(first: First, options: HandlerOptions, more: SiteOptions = {}, othersMs = 0) {
  const runs: { name: string; at: number; process: Process; besideFirst: boolean }[] = []
  const ends: number[] = []
  const running = new Set<Process>()
  const site = openSite({
    runner: 'Lambda consumer',
    ...more,
    handlers: (process) => {
      process.onEnd(() => void ends.push(process.clock.now()))
      const handle = async (event: Event, context: HandlerContext) => {
        const besideFirst = [...running].some((one) => one.isAlive())
        runs.push({ name: nameOf(event), at: process.clock.now(), process, besideFirst })
        if (nameOf(event) !== 'g1') return process.clock.sleep(othersMs).then(() => count('h', event, context))
        running.add(process)
        try {
          return await first(context, event, process)
        } finally {
          running.delete(process)
        }
      }
      return [on('t', 'h', handle, { onDeadLetter: 'continue', ...options })]
    },
  })
  const first1 = () => site.rows().find(({ event }) => event?.group === 'g' && event.sequence === 1)
  const run = (name: string) => runs.find((one) => one.name === name)
  return {
    ...site,
    runs,
    run,
    ends,
    row: first1,
    logged: (text: string) => site.logs.filter((line) => line.includes(text)),
  }
}

describe.for(RUNNERS)('when a handler in a %s exceeds timeoutSeconds,', (runner) => {
  const limited = (first: First, more: SiteOptions = {}) => {
    const site = open(first, { timeoutSeconds: 3, maxAttempts: 1 }, { runner, ...more })
    site.write('g')
    return site
  }

  it.each<[string, First]>([
    ['returns', ({ signal }) => once(signal, 'abort')],
    [
      'throws an error of its own',
      ({ signal }) => once(signal, 'abort').then(() => Promise.reject(new Error('aborted'))),
    ],
    [
      'calls ctx.commit and ignores its error',
      (context, event) => once(context.signal, 'abort').then(() => count('h', event, context).catch(() => {})),
    ],
  ])('the attempt fails with a TimeoutError even if the handler then %s', async (_, first) => {
    const site = limited(first)
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.effects).toEqual([])
    expect(site.ends).toEqual([])
    expect(site.row()?.failure).toMatch(/^TimeoutError: the handler has not ended after 3 s \(timeoutSeconds\)/)
  })

  it('ctx.commit fails even if the abort signal has not fired yet', async () => {
    const site = limited((context, event, { clock }) => {
      const { now } = clock
      Object.assign(clock, { now: () => now() + 3001 })
      return count('h', event, context).finally(() => Object.assign(clock, { now }))
    })
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.effects).toEqual([])
  })

  it('a commit that is already in flight can succeed', async () => {
    const faults = [{ role: 'consumer', op: 'TransactWriteItems', nth: 0, times: 1, kind: 'slow', seconds: 8 }] as const
    const site = limited((context, event) => count('h', event, context), { faults })
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('handled')
    expect(site.effects).toEqual(['h g1'])
    expect(site.ends).toEqual([])
    expect(site.runs.length).toEqual(1)
  })

  it('ctx.commit stops retrying a throttled transaction', async () => {
    const faults = [
      { role: 'consumer', op: 'TransactWriteItems', nth: 0, times: 1e6, kind: 'throttled', seconds: 0 },
    ] as const
    const site = limited((context, event) => count('h', event, context), { faults })
    expect(await site.until(() => stateOf(site.row()) === 'waiting', MINUTE)).toBe(true)
    expect((site.row()?.changed ?? 0) - (site.run('g1')?.at ?? 0)).toSatisfy((ms) => ms > 0 && ms < 3200)
  })

  it('the event is retried, even if the aborted handler then throws permanentError', async () => {
    const first: First = ({ signal }) => once(signal, 'abort').then(() => Promise.reject(permanentError('no answer')))
    const site = open(first, { timeoutSeconds: 3, maxAttempts: 2 }, { runner })
    site.write('g')
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.runs.length).toEqual(2)
  })

  it('no failed attempt is counted if the aborted handler then throws retryLater', async () => {
    const site = limited(({ signal }) => once(signal, 'abort').then(() => Promise.reject(retryLater({ seconds: 600 }))))
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('waiting')
    expect(site.row()?.attempts).toEqual(0)
  })
})

describe('a timed-out handler that ignores its abort signal', () => {
  const options = { timeoutSeconds: 3, maxAttempts: 2, backoff: { firstSeconds: 0 } }

  it('makes the Lambda process exit two seconds after the timeout', async () => {
    const site = open(never, options)
    for (const group of ['g', 'g']) site.write(group)
    await site.pass(MINUTE)
    expect(site.runs.map(({ name, besideFirst }) => [name, besideFirst])).toEqual([
      ['g1', false],
      ['g1', false],
      ['g2', false],
    ])
    const [first, second] = site.runs
    expect((site.ends[0] ?? 0) - (first?.at ?? 0)).toSatisfy((ms) => ms >= 5000 && ms < 5500)
    // Although the backoff is zero, the message stays invisible until after the process has exited.
    expect((second?.at ?? 0) - (site.ends[0] ?? 0)).toBeGreaterThan(4900)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.row()?.attempts).toEqual(2)
    expect(site.counts.get('crashed')).toEqual(undefined)
    expect(site.deadLetters.depth().visible).toBe(1)
  })

  it('blocks its group until the process exits, even after it has committed', async () => {
    const site = open((context, event) => count('h', event, context).then(never), options)
    for (const group of ['g', 'g']) site.write(group)
    await site.pass(MINUTE)
    expect(site.effects).toEqual(['h g1', 'h g2'])
    expect(site.run('g2')?.besideFirst).toEqual(false)
    expect(site.ends.length).toEqual(1)
    expect((site.ends[0] ?? 0) - (site.run('g1')?.at ?? 0)).toBeLessThan(5500)
  })

  it('makes the process exit only after the other running handlers have finished', async () => {
    const site = open((context, event) => count('h', event, context).then(never), options, { atOnce: 1 }, 2700)
    site.stopFaults()
    site.write('g')
    for (const group of [undefined, 'a', 'a', 'a', 'a']) site.write(group)
    await site.pass(MINUTE)
    const { process } = site.run('g1') ?? {}
    expect(
      site.runs
        .filter((run) => run.process === process)
        .map(({ name }) => name)
        .sort(),
    ).toEqual(['a1', 'a2', 'g1', 'k1'])
    expect(site.effects.length).toEqual(6)
    expect(site.runs.length).toEqual(6)
    // Only the message of g1 is redelivered, and the ledger suppresses it as a duplicate.
    expect(site.counts.get('duplicatesSuppressed')).toEqual(1)
    expect(site.counts.get('takenOver')).toEqual(undefined)
  })

  it('is not retried until the original process has exited', async () => {
    const hang = (process: Process) => {
      runs.push(first?.isAlive())
      first ??= process
      return never()
    }
    const handlers = (process: Process) => [
      on('t', 'h', () => hang(process), options),
      on('slow', 'slow', () => process.clock.sleep(15_000)),
    ]
    /** For each run of the hanging handler, whether the process of its first run was still alive. */
    const runs: (boolean | undefined)[] = []
    let first: Process | undefined
    const site = openSite({ runner: 'Lambda consumer', handlers })
    site.write('g')
    site.write('s', { type: 'slow' })
    await site.pass(MINUTE)
    expect(runs).toEqual([undefined, false])
  })

  it('prevents the process from starting another event', async () => {
    const faults = [
      { role: 'consumer', op: 'BatchExecuteStatement', nth: 1, times: 1, kind: 'slow-answer', seconds: 8 },
    ] as const
    const site = open(never, options, { atOnce: 1, faults }, 1000)
    for (const group of ['g', 'a', 'a']) site.write(group)
    await site.pass(MINUTE)
    expect(site.effects).toEqual(['h a1', 'h a2'])
    expect(site.run('a2')?.process).not.toBe(site.run('g1')?.process)
  })

  it.for([
    ['a worker', { runner: 'worker' }],
    ['a Lambda process that cannot exit', { canExit: false }],
  ] as const)('blocks its group in %s until the handler returns', async ([, more]) => {
    const site = open(
      (_, __, { clock }) => clock.sleep(20_000),
      { ...options, maxAttempts: 1 },
      { ...more, workers: 2 },
    )
    for (const group of ['g', 'g']) site.write(group)
    await site.pass(MINUTE)
    expect(site.ends).toEqual([])
    expect(site.run('g2')?.besideFirst).toEqual(false)
    expect(site.logged('still runs two seconds')).toEqual([expect.stringContaining('takes no signal')])
    expect(site.row()?.failure).toContain('timeoutSeconds')
  })
})

describe.for([
  ['without timeoutSeconds', {}],
  ['with a longer timeoutSeconds', { timeoutSeconds: 60 }],
] as const)('when Lambda times out, a handler %s', ([, limit]) => {
  it.each<[string, First]>([
    ['ignoring the abort signal', never],
    ['throwing its own error', ({ signal }) => once(signal, 'abort').then(() => Promise.reject(new Error('aborted')))],
  ])('gets the Lambda timeout as its failure reason, even after %s', async (_, first) => {
    const site = open(first, { maxAttempts: 1, ...limit })
    site.write('g')
    await site.pass(3 * MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.row()?.failure).toEqual(expect.stringContaining("the function's time ran out"))
    expect(site.logged('time is running out')).toHaveLength(site.runs.length)
  })
})

describe.for(RUNNERS)("when a %s runs out of time before a handler's timeoutSeconds have passed,", (runner) => {
  it.each<[string, First]>([
    ['returns', ({ signal }) => once(signal, 'abort')],
    ['commits', (context, event) => once(context.signal, 'abort').then(() => count('h', event, context))],
    ['returns a permanentError', ({ signal }) => once(signal, 'abort').then(() => permanentError('no answer'))],
  ])('the attempt fails and is retried, even if the aborted handler then %s', async (_, first) => {
    const site = open(first, { timeoutSeconds: 60, maxAttempts: 2 }, { runner })
    site.write('g')
    await site.pass(3 * MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.runs.length).toEqual(2)
    expect(site.effects).toEqual([])
    expect(site.row()?.failure).toContain("the handler's time ended before its timeoutSeconds (60 s)")
    expect(site.row()?.failure?.includes("the function's time ran out")).toBe(runner === 'Lambda consumer')
  })
})

it('no failed attempt is counted for an event that hits the Lambda timeout because it started late in the batch', async () => {
  const attempts: number[] = []
  const handlers = ({ clock }: Process) => {
    const handle = async (event: Event, context: HandlerContext) => {
      const hangs = event.sequence === 8 && attempts.push(context.attempt) === 1
      await (hangs ? once(context.signal, 'abort') : clock.sleep(3000).then(() => count('h', event, context)))
    }
    return [on('t', 'h', handle, { timeoutSeconds: 10 })]
  }
  const site = openSite({ runner: 'Lambda consumer', handlers })
  site.stopFaults()
  for (let n = 0; n < 9; n += 1) site.write('g')
  await site.pass(MINUTE)
  expect(attempts).toEqual([1, 1])
  expect(site.effects).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9].map((n) => `h g${n}`))
})

describe.for(RUNNERS)('when a handler in a %s times out,', (runner) => {
  const blocks: First = (_, __, process) => process.clock.sleep(100).then(() => blockEventLoop(process, 6000))
  const options = { timeoutSeconds: 5, maxAttempts: 2 }

  it('a failed attempt is counted only for the event that blocked the event loop', async () => {
    const site = open(blocks, options, { runner }, 1000)
    for (const group of 'abcdgefhij') site.write(group)
    await site.pass(5 * MINUTE)
    const others = site.rows().filter(({ event }) => event?.group !== 'g')
    expect(others.map((row) => [stateOf(row), row.attempts])).toEqual(Array(9).fill(['handled', 0]))
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.row()?.failure).toEqual(expect.stringContaining('(timeoutSeconds)'))
    expect(site.effects.length).toEqual(9)
    expect(site.violations).toEqual([])
    expect(site.counts.get('crashed')).toEqual(undefined)
    expect(site.runs.length).toBeLessThanOrEqual(22)
    expect(site.logged('the event loop was blocked').length).toBeGreaterThan(8)
  })

  it('the log omits the warning about a blocked event loop if the event ran alone', async () => {
    const site = open(blocks, options, { runner })
    site.write('g')
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.runs.length).toEqual(2)
    expect(site.logged('blocked')).toEqual([])
  })

  it('the log omits the warning about a blocked event loop if the handler was only awaiting a promise', async () => {
    const site = open(({ signal }) => once(signal, 'abort'), options, { runner }, 1000)
    for (const group of 'agb') site.write(group)
    await site.pass(MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.runs.length).toEqual(4)
    expect(site.logged('blocked')).toEqual([])
  })
})

it("after a Lambda timeout and then a crash, the dead letter's failure reason names the crash", async () => {
  const site = open(({ attempt }, _, process) => (attempt === 2 && process.kill('out of memory')) || never(), {
    maxAttempts: 2,
  })
  site.write('g')
  await site.pass(5 * MINUTE)
  expect(site.row()?.failure).toBe('the process ended while only this handler was running')
})
