import { describe, expect, it } from 'vitest'
import { type HandlerContext, type HandlerOptions, on } from '../../../src/consumer/index.ts'
import { createLedger } from '../../../src/ledger/dynamo-ledger.ts'
import { stateOf } from '../../../src/ledger/format/state.ts'
import { runWorker } from '../../../src/worker/worker.ts'
import { MINUTE } from '../../support/durations.ts'
import type { Process } from '../simulator/process.ts'
import { REGION, START, silent } from '../simulator/simulator.ts'
import { count, increment, nameOf, openSite } from '../simulator/site.ts'

/** Comes before the provider's call in the first run of `g1`. */
type Slow = (context: HandlerContext, process: Process) => unknown
type SiteOptions = Partial<Parameters<typeof openSite>[0]>

const never = () => new Promise(() => {})
const takes =
  (seconds: number): Slow =>
  (_, { clock }) =>
    clock.sleep(seconds * 1000)

/** A worker with a lease of a minute, whose handler sets a price at a provider, and commits. */
function open(slow: Slow, more: SiteOptions = {}, options: HandlerOptions = {}) {
  const runs: string[] = []
  const prices: string[] = []
  const handlers = (process: Process) => [
    on(
      't',
      'h',
      async (event, context) => {
        const name = nameOf(event)
        const isFirst = !runs.includes(name)
        runs.push(name)
        if (isFirst && name === 'g1') await slow(context, process)
        prices.push(name)
        await count('h', event, context)
      },
      options,
    ),
  ]
  const site = openSite({ runner: 'worker', seed: 0, leaseSeconds: 60, handlers, ...more })
  const { id } = site.write('g')
  site.write('g')
  return { ...site, handlers, runs, prices, row: () => site.rows().find((row) => row.id === id) }
}

describe.for([1, 3])('with %i workers, the handler of a grouped event', (workers) => {
  it.for([1, 90, 590])('runs once, and before the next event, if its call takes %i s', async (seconds) => {
    const site = open(takes(seconds), { workers })
    await site.pass((seconds + 15) * 1000)
    expect(site.runs).toEqual(['g1', 'g2'])
    expect(site.prices).toEqual(['g1', 'g2'])
    expect(site.effects).toEqual(['h g1', 'h g2'])
    expect(site.logs.filter((line) => line.includes('still runs'))).toHaveLength(seconds > 60 ? 1 : 0)
    expect(site.violations).toEqual([])
  })

  it.for<[string, Slow, HandlerOptions]>([
    ['has read its signal', (context, process) => context.signal && takes(90)(context, process), {}],
    ['has timeoutSeconds', takes(90), { timeoutSeconds: 5 }],
  ])('is retried only after its slow call, if it %s', async ([, slow, options]) => {
    const site = open(slow, { workers }, options)
    await site.pass(89_000)
    expect(site.runs).toEqual(['g1'])
    await site.pass(MINUTE)
    expect(site.prices).toEqual(['g1', 'g1', 'g2'])
    expect(site.effects).toEqual(['h g1', 'h g2'])
  })

  it('becomes a dead letter that holds its group, if it still runs after ten leases', async () => {
    const site = open(takes(700), { workers })
    await site.pass(595_000)
    expect(stateOf(site.row())).toEqual('running')
    await site.pass(3 * MINUTE)
    expect(stateOf(site.row())).toEqual('dead')
    expect(site.row()?.failure).toContain('Restart its worker before you redrive')
    expect([site.runs, site.effects]).toEqual([['g1'], []])
  })
})

it('a slow run keeps its slot of the concurrency until it ends', async () => {
  const site = open(takes(200), { concurrency: 1 })
  await site.pass(1000)
  site.write('other')
  await site.pass(195_000)
  expect(site.runs).toEqual(['g1'])
  await site.pass(15_000)
  expect(site.effects.toSorted()).toEqual(['h g1', 'h g2', 'h other1'])
})

it('a run that sleeps after a throttled commit is retried after ten leases, without using up an attempt', async () => {
  const outages = [{ target: 'dynamo', op: 'TransactWriteItems', kind: 'throttled', from: 0, seconds: 90 }] as const
  const site = open(({ commit }) => commit([increment('first')]).catch(never), { outages })
  await site.pass(12 * MINUTE)
  expect(site.effects).toEqual(['h g1', 'h g2'])
  expect(site.row()?.attempts).toBe(0)
})

it.for([
  ['renews a claim in time that was answered late', 50, 2],
  ['starts no handler whose claim is answered after it has given up', 200, 1],
] as const)('a worker %s', async ([, seconds, workers]) => {
  const site = open(takes(90), { workers })
  let isDelayed = false
  site.wire.takeOver(async ({ clock }, { apply }) => {
    await clock.sleep(5)
    const answer = await apply()
    if (isDelayed || site.row() === undefined) return answer
    isDelayed = true
    return clock.sleep(seconds * 1000).then(() => answer)
  })
  await site.pass(5 * MINUTE)
  expect([site.runs, site.effects]).toEqual([
    ['g1', 'g2'],
    ['h g1', 'h g2'],
  ])
})

it('a hanging handler and an event that has crashed another worker do not stop the other groups', async () => {
  const site = open(never)
  await site.pass(1000)
  // This leaves the ledger as a crash does.
  const { id } = site.write('crashed')
  const [claim] = site.ledger.items().filter(({ status }) => status?.S === 'running')
  site.ledger.put({ ...claim, pk: { S: id }, lease: { N: String(START) } })
  await site.pass(20_000)
  site.write('other')
  await site.pass(20_000)
  expect(site.effects).toEqual([])

  await site.pass(30_000)
  expect(site.effects).toEqual(['h crashed1', 'h other1'])
})

it("an event's next handler does not run beside a crashed event, although the one before it gave up the lock", async () => {
  const story: string[] = []
  const handlers = ({ clock }: Process) => {
    const step = (name: string, ms: number) => async () => {
      story.push(`+${name}`)
      await clock.sleep(ms)
      story.push(`-${name}`)
    }
    return [on('t', 'h', step('slow', 70_000)), on('t', 'next', step('next', 0)), on('c', 'c', step('crashed', 20_000))]
  }
  const site = open(never, { handlers })
  await site.pass(1000)
  const { id } = site.write('crashed', { type: 'c' })
  const [claim] = site.ledger.items().filter(({ status }) => status?.S === 'running')
  site.ledger.put({ ...claim, pk: { S: id }, sk: { S: 'c/c' }, lease: { N: String(START) } })
  await site.pass(90_000)
  expect(story.slice(0, 6)).toEqual(['+slow', '+crashed', '-slow', '-crashed', '+next', '-next'])
})

describe('a stopping worker', () => {
  /** Stops a worker `atSeconds` after its start, and starts another one. Returns when the first has ended. */
  async function replace(site: ReturnType<typeof open>, atSeconds: number): Promise<number> {
    const process = site.spawn('consumer')
    const table = { client: site.dynamo.clientFor(process), clock: process.clock }
    const ledger = createLedger({ ...table, tableName: 'ledger' })
    const options = { ...table, ledger, tableName: 'outbox', source: 'shop', region: REGION, logger: silent }
    const stop = new AbortController()
    let endedAt: number | undefined
    site.scheduler.in(0, async () => {
      await runWorker({ ...options, name: 'c', handlers: site.handlers(process), signal: stop.signal })
      endedAt = site.scheduler.now()
    })

    await site.pass(atSeconds * 1000)
    stop.abort()
    site.scheduler.in(0, site.employ)
    await site.until(() => endedAt !== undefined, 20 * MINUTE)
    return Math.floor(((endedAt ?? Number.POSITIVE_INFINITY) - START) / 1000)
  }

  it.for([
    { call: 50, stop: 10, end: 50, runs: ['g1', 'g2'] },
    { call: 90, stop: 10, end: 60, runs: ['g1', 'g1', 'g2'] },
    { call: 230, stop: 200, end: 200, runs: ['g1', 'g1', 'g2'] },
  ])('that is stopped at $stop s of a call of $call s ends at $end s, and is not overtaken', async (times) => {
    const site = open(takes(times.call), { workers: 0 }, { maxAttempts: 1 })
    expect(await replace(site, times.stop)).toBe(times.end)
    await site.pass(2 * MINUTE)
    expect(site.runs).toEqual(times.runs)
    expect(site.prices).toEqual(times.runs)
    expect(site.effects).toEqual(['h g1', 'h g2'])
  })
})
