import { describe, expect, it } from 'vitest'
import {
  createLedger,
  type HandlerContext,
  type LedgerOptions,
  on,
  permanentError,
  type RateLimit,
  retryLater,
} from '../../../src/consumer/index.ts'
import type { Event } from '../../../src/event/event.ts'
import { stateOf, turnOf } from '../../../src/ledger/format/state.ts'
import * as ops from '../../../src/ops/index.ts'
import { simulateLimited } from '../../lab/bench/simulated/limited-consumer.ts'
import { MINUTE } from '../../support/durations.ts'
import { peakOf, useOf } from '../../support/starts.ts'
import type { Fault } from '../simulator/faults.ts'
import type { Process } from '../simulator/process.ts'
import { nameOf, openSite, RUNNERS } from '../simulator/site.ts'

type Options = Partial<Parameters<typeof openSite>[0]> & {
  readonly handle?: (name: string, context: HandlerContext, process: Process) => unknown
}

/**
 * Simulates a rate-limited handler with a backlog of `events` events. Set `limit.now` to change the limit for processes
 * that start afterward.
 */
function open(rateLimit: RateLimit, events: number, { handle, ...more }: Options = {}) {
  const limit: { now: RateLimit | undefined } = { now: rateLimit }
  const runs: { name: string; at: number }[] = []
  const site = openSite({
    runner: 'Lambda consumer',
    ...more,
    handlers: (process) => {
      const mail = (event: Event, context: HandlerContext) => {
        runs.push({ name: nameOf(event), at: site.scheduler.now() })
        return handle?.(nameOf(event), context, process)
      }
      return [on('t', 'mail', mail, { maxAttempts: 2, ...(limit.now && { rateLimit: limit.now }) })]
    },
  })
  const write = (length: number, data?: unknown) => Array.from({ length }, () => site.write(undefined, { data }))
  write(events)
  const starts = (from = 0) => runs.map(({ at }) => at).filter((at) => at >= from)
  const drain = async (total = events, ms = 60 * MINUTE) => {
    expect(await site.until(() => new Set(runs.map(({ name }) => name)).size >= total, ms)).toBe(true)
    expect(site.violations).toEqual([])
  }
  return { ...site, limit, runs, starts, drain, writeMany: write, now: site.scheduler.now }
}

const gate = (kind: Fault['kind'], nth: number, times: number, seconds = 0): Fault => ({
  role: 'consumer',
  op: 'UpdateItem',
  nth,
  times,
  kind,
  seconds,
})

describe.for(RUNNERS)('a rate-limited handler in a %s', (runner) => {
  it.for([
    ['per-second', { runs: 5, perSeconds: 1 }],
    ['per-minute', { runs: 10, perSeconds: 60 }],
  ] as const)('drains a backlog at 90 to 100 percent of a %s limit', async ([, limit]) => {
    const site = open(limit, 60, { runner })
    await site.drain()
    expect(site.runs.length).toEqual(60)
    expect(peakOf(site.starts(), limit.perSeconds * 1000)).toEqual(limit.runs)
    expect(useOf(site.starts(), limit)).toBeGreaterThan(0.9)
    expect(new Set(site.rows().map(({ runs }) => runs))).toEqual(new Set([1]))
    // Each waiting event is redelivered at its own reserved time. Without those reservations, the whole backlog would
    // be redelivered and deferred repeatedly.
    expect(site.counts.get('deferred')).toBeLessThan(100)
  })

  it('stays within the limit when a backlog resumes after a pause or a DynamoDB outage', async () => {
    const site = open({ runs: 2, perSeconds: 1 }, 50, { runner, workers: 2 })
    await site.pass(3000)
    await site.operate((system) => ops.pause(system, { name: 'c/mail', by: 'me' }))
    await site.pass(MINUTE)
    await site.operate((system) => ops.resume(system, { name: 'c/mail' }))
    site.startFaults([{ target: 'dynamo', from: 20, seconds: 40, kind: 'dropped' }])
    await site.drain()
    expect(peakOf(site.starts(), 1000)).toBe(2)
  })

  it('starts no more events after pausing itself with `retryLater({ all: true })`', async () => {
    const handle = (name: string) => name && Promise.reject(retryLater({ seconds: 600, all: true }))
    const site = open({ runs: 3, perSeconds: 1 }, 3, { runner, handle })
    await site.pass(MINUTE)
    expect(site.runs).toHaveLength(1)
  })

  it('runs the waiting events before a newly arrived event', async () => {
    const site = open({ runs: 1, perSeconds: 10 }, 5, { runner })
    await site.pass(15_000)
    site.writeMany(1)
    await site.drain(6)
    expect(site.runs.at(-1)?.name).toBe('k6')
  })

  it('has a separate limit for each value of `rateLimit.key`', async () => {
    const site = open({ runs: 1, perSeconds: 60, key: ({ data }) => data as string }, 0, { runner })
    site.writeMany(5, 'ann@example.com')
    await site.pass(10_000)
    site.writeMany(1, 'bob@example.com')
    await site.pass(10_000)
    expect(site.runs.map(({ name }) => name).at(-1)).toBe('k6')
    expect(site.runs.length).toEqual(2)
    expect(JSON.stringify([site.ledger.items(), site.logs]).includes('example.com')).toEqual(false)
    const days = site.ledger
      .items()
      .flatMap(({ pk, expires }) =>
        /^(gate|line) /.test(pk?.S ?? '') ? Math.round((Number(expires?.N) - site.now() / 1000) / 86_400) : [],
      )
    expect(days).toEqual([2, 2, 2, 2])
  })

  it.for([
    ['throws', () => assertNever()],
    ['returns an object', () => ({}) as never],
  ] as const)('fails the attempt if the `rateLimit.key` function %s', async ([, key]) => {
    const site = open({ runs: 1, perSeconds: 1, key }, 1, { runner })
    await site.pass(MINUTE)
    expect(site.runs).toEqual([])
    expect(site.rows().map(stateOf)).toEqual(['dead'])
    expect(site.rows()[0]?.attempts).toEqual(2)
    expect(JSON.stringify(site.ledger.items())).not.toContain('! gate')
  })

  it.for([
    ['raised', { runs: 20, perSeconds: 1 }],
    ['removed', undefined],
  ] as const)('speeds up on an existing backlog after the limit is %s', async ([, higher]) => {
    const site = open({ runs: 1, perSeconds: 600 }, 20, { runner })
    await site.pass(higher ? 7 * MINUTE : MINUTE)
    site.limit.now = higher
    await site.restart()
    await site.drain(20, 6 * MINUTE)
  })

  it('causes no rapid redeliveries while waiting to retry after a crash', async () => {
    const handle = (_: string, __: HandlerContext, process: Process) =>
      site.runs.length === 1 && (process.kill('once') ?? new Promise(() => {}))
    const site = open({ runs: 1, perSeconds: 540 }, 1, { runner, handle })
    await site.pass(2 * MINUTE)
    expect(site.rows()).toMatchObject([{ status: 'running', turn: { runs: 1 } }])
    const line = site.ledger.items().find(({ pk }) => pk?.S?.startsWith('line '))
    site.ledger.put({ ...line, began: { N: String(site.now()) } } as never)
    const before = site.counts.get('deferred') ?? 0
    await site.pass(5 * MINUTE)
    // The event was redelivered and deferred only once in those five minutes.
    expect((site.counts.get('deferred') ?? 0) - before).toBe(1)
    await site.pass(3 * MINUTE)
    expect(site.runs.length).toEqual(2)
    expect(site.rows().map(stateOf)).toEqual(['handled'])
  })

  it('promptly drains a backlog that was postponed by a process whose clock ran a day fast', async () => {
    let skew = 86_400_000
    const site = open({ runs: 1, perSeconds: 5 }, 10, { runner, skewOf: () => skew })
    expect(await site.until(() => site.rows().filter(turnOf).length === 9, MINUTE)).toBe(true)
    skew = 0
    await site.restart()
    site.writeMany(3)
    await site.drain(13, 2 * MINUTE)
  })

  it('logs a warning if another handler uses the same `rateLimit.name` with a higher rate', async () => {
    const site = open({ name: 'provider', runs: 10, perSeconds: 1 }, 1, { runner })
    await site.drain()
    site.limit.now = { name: 'provider', runs: 1, perSeconds: 10 }
    await site.restart()
    site.writeMany(1)
    const other = { name: 'provider', runs: 10, perSeconds: 1, key: '' }
    await site.operate(async ({ dynamo: client, clock }) => {
      const { limits } = createLedger({ client, tableName: 'ledger', clock } as LedgerOptions)
      for (let seconds = 0; seconds < 15; seconds += 1)
        await limits?.takeSlot(other, site.now() + 2000).then(() => clock?.sleep(1000))
    })
    expect(site.runs.length).toEqual(1)
    expect(JSON.parse(site.logs[0] ?? '')).toMatchObject([
      expect.stringContaining('higher rateLimit'),
      { rateLimit: 'provider', limit: '1 in 10 s', otherLimit: '10 in 1 s' },
    ])
    await site.drain(2, MINUTE)
  })

  it('applies a lowered limit to an existing backlog immediately', async () => {
    const site = open({ runs: 5, perSeconds: 1 }, 30, { runner })
    await site.pass(2000)
    site.limit.now = { runs: 1, perSeconds: 5 }
    await site.restart()
    const from = site.now()
    await site.drain()
    expect(peakOf(site.starts(from), 5000)).toBe(1)
  })
})

function assertNever(): never {
  throw new Error('no tenant')
}

describe('a rate-limited handler', () => {
  it.for([
    ['a standard queue with large batches', { isStandard: true, batch: 30 }],
    ['a standard queue with the default batch size', { isStandard: true }],
    ['a FIFO queue with many concurrent invocations', { batch: 1, atOnce: 12 }],
  ] as const)('stays within the limit on %s', async ([, mapping]) => {
    const limit = { runs: 1, perSeconds: 1 }
    const site = open(limit, 30, mapping)
    await site.drain()
    expect(site.runs.length).toEqual(30)
    expect(peakOf(site.starts(), 1000)).toEqual(1)
    // Ignores the first ten runs, which are slower: the simulated event source mapping polls three times a second,
    // and receives all new messages before any redelivery.
    expect(useOf(site.starts().slice(10), limit)).toBeGreaterThan(0.9)
  })

  it('shares the limit with handlers that have the same `rateLimit.name`', async () => {
    const starts: number[] = []
    const rateLimit = { name: 'provider', runs: 2, perSeconds: 1 }
    const handlers = ({ clock }: Process) =>
      ['a', 'b'].map((name) => on('t', name, () => starts.push(clock.now()), { rateLimit }))
    const site = openSite({ runner: 'Lambda consumer', handlers })
    for (let n = 0; n < 10; n += 1) site.write()
    await site.pass(MINUTE)
    expect(starts.length).toEqual(20)
    expect(peakOf(starts, 1000)).toEqual(2)
  })

  it('stays within the limit when DynamoDB responses are slow or lost', async () => {
    const faults = [
      gate('slow-answer', 2, 3, 0.9),
      gate('lost', 9, 2),
      gate('retried', 14, 2),
      gate('slow-answer', 20, 4, 1.4),
    ]
    const site = open({ runs: 14, perSeconds: 1 }, 150, { faults, atOnce: 6 })
    await site.drain()
    expect(site.runs.length).toEqual(150)
    expect(peakOf(site.starts(), 1000)).toEqual(14)
  })

  it.for([5, 100])(
    'drains a backlog under a limit of %d per second despite 150 ms of DynamoDB latency',
    async (runs) => {
      const site = open({ runs, perSeconds: 1 }, 20, { faults: [gate('slow-answer', 0, 1e6, 0.15)] })
      await site.drain(20, MINUTE)
      expect(peakOf(site.starts(), 1000)).toBeLessThanOrEqual(runs)
    },
  )

  it("stays within the limit when clocks differ by 2 percent of the limit's time window", async () => {
    let n = 0
    const site = open({ runs: 20, perSeconds: 10 }, 80, { atOnce: 4, batch: 3, skewOf: () => (n++ % 2) * 200 })
    await site.drain()
    expect(peakOf(site.starts(), 10_000)).toBeLessThanOrEqual(20)
  })

  it('is not blocked by an earlier run in a process whose clock ran a day fast', async () => {
    let n = 0
    const site = open({ runs: 1, perSeconds: 1 }, 1, { skewOf: () => (n++ === 0 ? 86_400_000 : 0) })
    await site.drain()
    site.writeMany(3)
    await site.drain(4, 20_000)
  })

  it('postpones events while IAM denies updates to the rate limit counter in DynamoDB', async () => {
    // The first two updates store the manifest and the list of versions.
    const site = open({ runs: 5, perSeconds: 1 }, 1, { faults: [gate('denied', 2, 1e6)] })
    await site.pass(MINUTE)
    expect(site.runs).toMatchObject([])
    expect(site.rows()).toMatchObject([{ attempts: 0, failure: expect.stringContaining('AccessDenied') }])
    site.stopFaults()
    await site.drain()
  })

  it.for([3, 4, 5])(
    'runs an event only once if the response to UpdateItem call %d arrives minutes late',
    async (nth) => {
      const faults = [gate('slow-answer', nth, 1, 150)]
      const site = open({ runs: 86_400, perSeconds: 86_400 }, 1, { runner: 'worker', workers: 2, faults })
      await site.pass(5 * MINUTE)
      expect(site.runs.length).toEqual(1)
      expect(site.rows().map(stateOf)).toEqual(['handled'])
    },
  )

  it('stays within the limit even if the process wakes from a sleep too early', async () => {
    const starts: number[] = []
    const handlers = ({ clock }: Process) => {
      const { sleep } = clock
      Object.assign(clock, { sleep: (ms: number, signal?: AbortSignal) => sleep(signal ? ms : ms / 10, signal) })
      return [on('t', 'mail', () => starts.push(clock.now()), { rateLimit: { runs: 2, perSeconds: 1 } })]
    }
    const site = openSite({ runner: 'Lambda consumer', handlers })
    for (let n = 0; n < 10; n += 1) site.write()
    await site.pass(MINUTE)
    expect(starts.length).toEqual(10)
    expect(peakOf(starts, 1000)).toEqual(2)
  })

  it('returns an event to the queue instead of waiting a long time in Lambda for the limit', async () => {
    const slept: number[] = []
    let gateMoves = true
    const handle = (_: string, __: HandlerContext, { born, clock }: Process) => {
      slept.push(clock.now() - born)
      const item = site.ledger.items().find(({ sk }) => sk?.S === '! gate')
      if (gateMoves) site.ledger.put({ ...item, last: { N: String((clock.now() + 15_000) * 1000) } } as never)
      gateMoves = false
    }
    const site = open({ runs: 5, perSeconds: 1 }, 0, { handle })
    for (const group of ['g', 'g']) site.write(group)
    await site.drain(2)
    expect(Math.max(...slept)).toBeLessThan(3000)
  })

  it('does not start a redriven event close to the Lambda timeout', async () => {
    const starts: number[] = []
    let isBroken = true
    const options = { rateLimit: { runs: 50, perSeconds: 10 }, onDeadLetter: 'hold' } as const
    const handlers = ({ born, clock }: Process) => [
      on('t', 'mail', () => (isBroken ? permanentError('no') : starts.push(clock.now() - born)), options),
    ]
    const site = openSite({ runner: 'Lambda consumer', handlers, functionMs: 8000 })
    for (let n = 0; n < 30; n += 1) site.write('g')
    await site.pass(MINUTE)
    isBroken = false
    await site.operate((system) => ops.redrive(system, { select: { all: true }, by: 'me' }))
    await site.pass(MINUTE)
    // The deadline is at 7 s, and no event is claimed in the 3 s before it.
    expect(starts.length).toEqual(30)
    expect(Math.max(...starts) < 4600).toEqual(true)
  })

  it('starts no waiting events after the worker is told to stop', async () => {
    const stop = new AbortController()
    const site = open({ runs: 5, perSeconds: 1 }, 3, {
      runner: 'worker',
      signal: stop.signal,
      handle: () => stop.abort(),
    })
    await site.pass(MINUTE)
    expect(site.rows().map(stateOf).sort()).toEqual(['handled', 'waiting', 'waiting'])
  })

  it.for([
    ['must wait a day for the rate limit', { runs: 1, perSeconds: 86_400 }, []],
    ['keeps missing its turn because DynamoDB is slow', { runs: 5, perSeconds: 1 }, [gate('slow-answer', 0, 1e6, 6)]],
  ] as const)('spaces out the redeliveries of an often-received message that %s', async ([, limit, faults]) => {
    const site = open(limit, 0, { faults, batch: 1 })
    if (faults.length === 0) site.writeMany(1)
    await site.pass(5000)
    site.writeMany(1)
    expect(await site.until(() => site.queue.depth().visible > 0, MINUTE)).toBe(true)
    for (let receives = 0; receives < 400; receives += 1) site.queue.receive(1, 0)
    await site.pass(60 * MINUTE)
    expect(site.counts.get('deferred')).toBe(1)
  })

  it('does not time out in a Lambda function with a 3-second timeout', async () => {
    const site = open({ runs: 2, perSeconds: 1 }, 20, { functionMs: 3000 })
    await site.drain()
    expect(site.counts.get('takenOver')).toEqual(undefined)
    expect(site.logs).toEqual([])
  })

  it.for([
    ['seconds', 5000, 7 * MINUTE],
    ['minutes', 2 * MINUTE, 30_000],
  ] as const)('does not make an event wait for a backlog that was purged %s earlier', async ([, afterMs, withinMs]) => {
    const site = open({ runs: 1, perSeconds: 5 }, 300)
    for (let ms = 0; ms < MINUTE && site.rows().filter(turnOf).length <= 280; ms += 250) await site.pass(250)
    await site.pass(3000)
    site.queue.purge()
    await site.pass(afterMs)
    const names = site.writeMany(3).map(({ name }) => name)
    expect(await site.until(() => names.every((name) => site.runs.some((run) => run.name === name)), withinMs)).toBe(
      true,
    )
  })

  it('starts the retryLater backoff at its shortest delay, even after a long wait for the limit', async () => {
    const site = open({ runs: 1, perSeconds: 2400 }, 2, {
      handle: (name) => site.runs.length === 2 && name && Promise.reject(retryLater()),
    })
    await site.drain()
    await site.pass(1000)
    const waiting = site.rows().find((row) => stateOf(row) === 'waiting')
    expect((waiting?.due ?? 0) - (waiting?.changed ?? 0)).toSatisfy((ms) => ms > 4000 && ms <= 6000)
  })

  it('dead-letters an event that keeps crashing the process', async () => {
    const handle = (name: string, _: HandlerContext, process: Process) =>
      name === 'k1' && (process.kill('by k1') ?? new Promise(() => {}))
    const site = open({ runs: 1, perSeconds: 7200 }, 1, { handle })
    await site.pass(10 * MINUTE)
    expect(site.rows()).toMatchObject([{ status: 'running', turn: { runs: 1 } }])
    expect((site.rows()[0]?.lease ?? 0) - site.now()).toBeLessThanOrEqual(60 * MINUTE)
    await site.pass(5 * 60 * MINUTE)
    expect(site.rows().map(stateOf)).toEqual(['dead'])
    expect(site.runs.length).toEqual(3)
    expect(site.violations).toEqual([])
  })

  it("dead-letters waiting events before the queue's retention period would delete them", async () => {
    const site = open({ runs: 1, perSeconds: 100 }, 20, { retentionSeconds: 600 })
    await site.pass(11 * MINUTE)
    const states = site.rows().map(stateOf)
    expect(site.runs.length).toEqual(6)
    expect(states.filter((state) => state === 'dead').length).toEqual(14)
  })

  it('skips a waiting event that the forget command has erased', async () => {
    const site = open({ runs: 1, perSeconds: 100 }, 2)
    await site.pass(10_000)
    const { id = '' } = site.rows().find(turnOf) ?? {}
    await site.operate((system) => ops.forget(system, { id }, { by: 'me', undelivered: true }))
    await site.pass(10 * MINUTE)
    expect(site.runs.length).toEqual(1)
    expect(Object.values(site.queue.depth())).toEqual([0, 0, 0])
  })
})

it('a Lambda consumer drains a rate-limited backlog even if the ledger table is slow', async () => {
  const { calls } = await simulateLimited({ limit: { runs: 50, perSeconds: 1 }, slowLedgerMs: 25 }, ({ send }) => {
    for (let n = 0; n < 500; n += 1) send()
  })
  const starts = calls.map(({ at }) => at)
  expect(starts.length).toEqual(500)
  expect(calls.every(({ isAccepted }) => isAccepted)).toEqual(true)
  expect(Math.max(...starts) - Math.min(...starts)).toBeLessThan(2 * MINUTE)
})

it('workers drain a rate-limited backlog even if the ledger table is slow', async () => {
  const [workers, events] = [50, 300]
  const site = open({ runs: 50, perSeconds: 1 }, events, { runner: 'worker', workers, slowLedgerMs: 25 })
  await site.drain(events, 10 * MINUTE)
  expect(site.runs).toHaveLength(events)
  expect(peakOf(site.starts(), 1000)).toBeLessThanOrEqual(50)
})
