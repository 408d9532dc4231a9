import { describe, expect, it } from 'vitest'
import { on, permanentError } from '../../../src/consumer/index.ts'
import { pause } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import { runs } from '../runs.ts'
import { neighborsOf, openWorkerSite, VOLUME, type WorkerSite } from '../simulator/worker-site.ts'

/** Three polls of an idle worker, in virtual time. */
const FEW_POLLS_MS = 15_000
const { seed } = runs(1)
const SLOW = { timeout: VOLUME * 600_000 }

describe("beside one tenant's backlog under a rate limit", () => {
  it.each([14, 40])('of %i a second, other tenants start within a few polls', SLOW, async (runs) => {
    const rateLimit = { runs, perSeconds: 1, key: ({ data }: { readonly data: unknown }) => String(data) }
    const site: WorkerSite = openWorkerSite({
      seed,
      handlers: () => [on('t', 'h', (event) => site.noteStart(event), { rateLimit })],
    })
    for (const _ of upTo(3000 * VOLUME)) site.write(undefined, { data: 'big' })
    const others: string[] = []
    for (const n of upTo(12)) {
      await site.pass(1500)
      others.push(site.write(undefined, { data: `small${n}` }).name)
    }
    expect(await site.until(() => others.every((name) => site.startedAt.has(name)), 20_000)).toBe(true)
    expect(site.longestWait(others)).toBeLessThanOrEqual(FEW_POLLS_MS)
    // Postponing the backlog takes slots too, but the large tenant keeps most of its rate.
    expect(site.startedAt.size).toBeGreaterThan(0.7 * runs * 18)
  })
})

it('a worker uses its whole rate limit for a backlog whose turns are near', async () => {
  const site: WorkerSite = openWorkerSite({
    seed,
    handlers: () => [on('t', 'h', (event) => site.noteStart(event), { rateLimit: { runs: 40, perSeconds: 1 } })],
  })
  for (const _ of upTo(300)) site.write()
  // The limit spaces the calls 26.25 ms apart, which makes 7.9 s.
  expect(await site.until(() => site.startedAt.size === 300, 9000)).toBe(true)
})

describe.each(['worker', 'claimer'] as const)('while one group gets 500 events a second, a %s', (runner) => {
  it('starts the other groups of its shard within a few polls', SLOW, async () => {
    const site: WorkerSite = openWorkerSite({
      seed,
      runner,
      handlers: ({ clock }) => [
        on('t', 'h', (event) => {
          site.noteStart(event)
          return clock.sleep(event.group === 'hot' ? 500 : 2000)
        }),
      ],
    })
    for (const _ of upTo(5000)) site.write('hot')
    const seconds = 20 * VOLUME
    for (const n of upTo(seconds * 10))
      site.scheduler.in(n * 100, () => {
        for (const _ of upTo(50)) site.write('hot')
      })
    const others: string[] = []
    for (const [n, group] of neighborsOf('hot', seconds / 5).entries())
      for (const ms of [0, 1000]) site.scheduler.in(4000 + n * 4900 + ms, () => others.push(site.write(group).name))
    await site.pass(seconds * 1000 + 1000)
    expect(await site.until(() => others.every((name) => site.startedAt.has(name)), 20_000)).toBe(true)
    expect(site.longestWait(others)).toBeLessThanOrEqual(FEW_POLLS_MS)
  })
})

it('the crashed events of a paused handler stop no worker', async () => {
  const site: WorkerSite = openWorkerSite({
    seed,
    handlers: ({ clock }) => [
      on('limited', 'limited', () => clock.sleep(20_000), { rateLimit: { runs: 100, perSeconds: 1 } }),
      on('t', 'healthy', (event) => {
        site.noteStart(event)
        return clock.sleep(event.data === 'long' ? 45_000 : 10)
      }),
    ],
  })
  for (const _ of upTo(5)) site.write(undefined, { type: 'limited' })
  await site.pass(5000)
  await site.operate((system) => pause(system, { by: 'ann', name: 'c/limited' }))
  await site.restart()
  const healthy: string[] = []
  for (const n of upTo(60)) {
    healthy.push(site.write(undefined, { data: n % 8 === 0 ? 'long' : 'short' }).name)
    await site.pass(3000)
  }
  await site.pass(FEW_POLLS_MS)
  expect(site.longestWait(healthy)).toBeLessThanOrEqual(FEW_POLLS_MS)
})

it('beside many held groups, new events start within one idle poll', SLOW, async () => {
  const groups = 100 * VOLUME
  const site: WorkerSite = openWorkerSite({
    seed,
    handlers: () => [
      on('t', 'h', async (event) => {
        site.noteStart(event)
        if (event.data === 'bad') throw permanentError('no')
      }),
    ],
  })
  for (const n of upTo(2 * groups)) site.write(`g${n % groups}-`, { data: 'bad' })
  await site.pass(4.5 * MINUTE)
  // The worker revisits all held groups after five minutes.
  const others: string[] = []
  for (const n of upTo(20)) {
    others.push(site.write(`other${n}-`).name)
    await site.pass(6000)
  }
  expect(site.longestWait(others)).toBeLessThanOrEqual(6000)
  expect(site.startedAt.size).toBe(groups + others.length)
})

it('beside 150 busy groups, new events start within 45 seconds', async () => {
  const site: WorkerSite = openWorkerSite({
    seed,
    handlers: ({ clock }) => [
      on('t', 'h', (event) => {
        site.noteStart(event)
        return clock.sleep(500)
      }),
    ],
  })
  for (const n of upTo(150 * 20)) site.write(`g${n % 150}-`)
  const others: string[] = []
  for (const _ of upTo(8)) {
    await site.pass(5000)
    others.push(site.write().name)
  }
  expect(await site.until(() => others.every((name) => site.startedAt.has(name)), 2 * MINUTE)).toBe(true)
  expect(site.longestWait(others)).toBeLessThanOrEqual(45_000)
})
