import { describe, expect, it } from 'vitest'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { upTo } from '../../support/up-to.ts'
import { runs } from '../runs.ts'
import { openWorkerSite, VOLUME, type WorkerSite } from '../simulator/worker-site.ts'

const { seed } = runs(1)
const EVENTS = 100 * VOLUME
const SLOW = { timeout: VOLUME * 600_000 }

it.each([undefined, 1])(
  'ten minutes of `retryLater({ all: true, seconds: %s })` cost few writes and calls',
  SLOW,
  async (seconds) => {
    let isDown = true
    let calls = 0
    const site: WorkerSite = openWorkerSite({
      seed,
      workers: 3,
      handlers: () => [
        on('t', 'h', (event) => {
          calls += 1
          if (isDown) throw retryLater({ all: true, seconds })
          site.noteStart(event)
        }),
      ],
    })
    for (const _ of upTo(EVENTS)) site.write()
    const { writeUnits } = await site.measure(10 * MINUTE)
    // The calls themselves cost up to three units a second.
    expect.soft(writeUnits).toBeLessThanOrEqual(3 + 0.047 * EVENTS)
    expect.soft(calls / 10).toBeLessThanOrEqual(20)
    isDown = false
    // Without `seconds`, a pause of up to 300 seconds may just have begun.
    const recoveryMs = seconds === undefined ? 330_000 : 210_000
    expect(await site.until(() => site.startedAt.size === EVENTS, recoveryMs)).toBe(true)
  },
)

describe.each(['worker', 'claimer'] as const)('a %s', (runner) => {
  it.each([
    ['wait for an hour', { backoff: { firstSeconds: 3600 } }],
    ['are held', { maxAttempts: 1 }],
  ])('makes few requests while many groups %s, each with a second event', SLOW, async (_, options) => {
    const site: WorkerSite = openWorkerSite({
      seed,
      runner,
      handlers: () => [
        on(
          't',
          'h',
          async (event) => {
            site.noteStart(event)
            throw new Error('no')
          },
          options,
        ),
      ],
    })
    for (const n of upTo(2 * EVENTS)) site.write(`g${n % EVENTS}-`)
    expect(await site.until(() => site.startedAt.size === EVENTS, 10 * MINUTE)).toBe(true)
    await site.pass(10_000)
    // A worker polls the eight shards every few seconds, and the claimer's loop twice a second.
    const polling = runner === 'worker' ? 4 : 16
    const { requests } = await site.measure(5 * MINUTE)
    expect(requests).toBeLessThanOrEqual(polling + 0.016 * EVENTS)
    expect(site.startedAt.size).toBe(EVENTS)
  })
})
