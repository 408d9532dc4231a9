import { describe, expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { replay } from '../../../src/ops/index.ts'
import { createSqsPublisher, createSweeper } from '../../../src/relay/index.ts'
import { GRACE_MS, rowKey } from '../../../src/table/row.ts'
import { MINUTE } from '../../support/durations.ts'
import { bodyFor } from '../../support/identity.ts'
import { row } from '../../support/outbox-rows.ts'
import { seeds } from '../runs.ts'
import { type HintPlan, hintsOf, startHints } from '../simulator/hints.ts'
import { isHot } from '../simulator/partitions.ts'
import type { Process } from '../simulator/process.ts'
import { openSimulator, REGION, type SimulatorOptions, START } from '../simulator/simulator.ts'
import { nameOf, openSite } from '../simulator/site.ts'

/*
 * These tests check progress while a fault lasts. Work that it does not touch must go on, and work that it stops must
 * show in a metric that a default alarm reads.
 */

const KINDS = ['timers', 'missed events', 'missed groups'] as const
const DUE = START + GRACE_MS

/** Runs a sweeper every minute, and a relay that gets only hints. */
function openSweeps(hints: HintPlan, options: Partial<SimulatorOptions>) {
  const simulator = openSimulator({ seed: 1, faults: [], outages: [], ...options })
  const { scheduler, dynamo, sqs, outbox, spawn } = simulator
  const queue = sqs.create('q.fifo', {})
  const logs: string[] = []
  const log = (message: string): void => void logs.push(message)
  const gauges = new Map<string, number>()
  const sent = new Set<string>()
  const failures: unknown[] = []

  const optionsOf = (process: Process) => ({
    client: dynamo.clientFor(process),
    tableName: 'outbox',
    region: REGION,
    clock: process.clock,
    logger: { info: log, warn: log, error: log },
    telemetry: { count: (metric: string, value = 1) => void gauges.set(metric, value) },
    hints: hintsOf(simulator, hints, process),
    routes: [{ to: createSqsPublisher({ client: sqs.clientFor(process), queueUrl: queue.url }) }],
  })
  const sweep = (): void => {
    const process = spawn('sweeper')
    const end = scheduler.now() + 75_000
    const context = { getRemainingTimeInMillis: () => end - scheduler.now() }
    createSweeper(optionsOf(process))(undefined, context).catch((error) => failures.push(error.code))
    scheduler.in(MINUTE, sweep)
  }
  startHints(simulator, hints, optionsOf)
  scheduler.in(1000, sweep)

  const write = (kind: (typeof KINDS)[number], n: number) => {
    const names = { source: 'shop', ...(kind === 'missed groups' ? { group: `g${n}`, sequence: 1 } : { key: `k${n}` }) }
    const key = rowKey(names)
    const body = bodyFor(names)
    const shard = kind === 'timers' ? `t#${n % 8}` : `p#0${n % 8}`
    outbox.put(row(key, { body, shard, created: START, due: DUE, region: REGION }) as never)
    return { ...key, body, shard }
  }

  return {
    logs,
    gauges,
    failures,
    write: (kind: (typeof KINDS)[number], length: number) => Array.from({ length }, (_, n) => write(kind, n)),
    /** Runs until this long after the events were due. */
    runUntil: (ms: number) => scheduler.run(() => false, DUE + ms),
    countUnsent: (events: readonly { readonly body: string }[]): number => {
      for (let some = queue.receive(10, 3600); some.length > 0; some = queue.receive(10, 3600))
        for (const { body } of some) sent.add(body)
      return events.filter(({ body }) => !sent.has(body)).length
    },
  }
}

describe.each(seeds(3))('with seed %i', (seed) => {
  describe.each([0.95, 1])('while one of four partitions throttles a share of %d', (share) => {
    describe.each(['working', 'none'] as const)('with hints: %s', (hints) => {
      it.each(KINDS)('the %s of the other partitions are sent, and the rest raises the alarm', async (kind) => {
        let throttled = share
        const world = openSweeps(hints, { seed, partitions: { throttledShare: () => throttled } })
        const events = world.write(kind, 400)

        await world.runUntil(MINUTE)
        expect(world.countUnsent(events.filter(({ pk }) => !isHot(pk)))).toBe(0)

        await world.runUntil(4 * MINUTE)
        expect(world.gauges.get('oldestPendingMs')).toBeGreaterThan(2 * MINUTE)
        expect(world.logs.join()).toMatch(/could not be (read|sent at its time)/)
        if (kind !== 'timers') expect(world.failures).toContain('UNAVAILABLE')

        throttled = 0
        await world.runUntil(8 * MINUTE)
        expect(world.countUnsent(events)).toBe(0)
      })
    })

    it.each(['worker', 'claimer'] as const)('a %s handles the events of the other partitions', async (runner) => {
      let throttled = share
      const handled: string[] = []
      const handlers = () => [on('t', 'h', (event) => void handled.push(nameOf(event)))]
      const site = openSite({ seed, runner, handlers, partitions: { throttledShare: () => throttled } })
      const events = Array.from({ length: 400 }, () => site.write())
      const waiting = () => events.filter(({ key, name }) => !isHot(key.pk) && !handled.includes(name))

      // A call of `claim` ends at its first failed read, so a claimer is slower.
      await site.pass((runner === 'worker' ? 1 : 5) * MINUTE)
      expect(waiting().length).toBe(0)
      expect(site.logs.join()).toContain('events could not be read')

      throttled = 0
      await site.pass(2 * MINUTE)
      expect(handled.toSorted()).toEqual(events.map(({ name }) => name).sort())
      expect(site.violations).toEqual([])
    })
  })

  it('while one index shard of timers fails, the other timers fire, and PendingRows is missing', async () => {
    const outage = { target: 'dynamo', op: 'Query', mentions: 't#3', kind: 'throttled', from: 0, seconds: 400 } as const
    const world = openSweeps('working', { seed, outages: [outage] })
    const timers = world.write('timers', 40)

    await world.runUntil(MINUTE)
    expect(world.countUnsent(timers.filter(({ shard }) => shard !== 't#3'))).toBe(0)
    world.gauges.clear()
    await world.runUntil(4 * MINUTE)
    expect([world.countUnsent(timers), world.gauges.has('pendingRows')]).toEqual([5, false])

    await world.runUntil(6 * MINUTE)
    expect([world.countUnsent(timers), world.gauges.has('pendingRows')]).toEqual([0, true])
  })
})

it('37 named events of 175 kB in one group are replayed, although a batch read stops at 1 MB', async () => {
  let runs = 0
  const handlers = () => [on('t', 'h', () => void runs++)]
  const site = openSite({ runner: 'Lambda consumer', handlers, partitions: { stopsAtOneMegabyte: true } })
  const events = Array.from({ length: 37 }, () => site.write('g', { data: 'x'.repeat(175_000) }).names)
  await site.pass(10 * MINUTE)

  await site.operate((system) => replay(system, { force: true, events, handlers: ['c/h'], by: 'ann' }))
  await site.pass(10 * MINUTE)
  expect(runs).toBe(2 * 37)
})
