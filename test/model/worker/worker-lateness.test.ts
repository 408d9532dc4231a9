import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { on, retryLater } from '../../../src/consumer/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { holds } from '../simulator/holds.ts'
import { nameOf, openSite } from '../simulator/site.ts'

/** Three polls of an idle worker, in virtual time. */
const FEW_POLLS_MS = 15_000
const LEASE = { leaseSeconds: 900 }

const plans = fc.record({
  seed: fc.nat(),
  handlers: fc.constantFrom(['a'], ['a', 'b']),
  retrySeconds: fc.constantFrom(1, 5, 5, 20),
  events: fc.array(
    fc.record({
      group: fc.constantFrom('g', 'h', undefined, undefined),
      firstRun: fc.constantFrom('succeeds', 'fails', 'fails', 'waits'),
      runMs: fc.constantFrom(20, 300, 300, 6000),
      gapMs: fc.constantFrom(0, 100, 7000),
    }),
    { minLength: 2, maxLength: 5 },
  ),
})

describe.each([1, 3, 20])('in a fleet of %i', (workers) => {
  it.each(['worker', 'claimer'] as const)('a %s starts each event and retry within a few polls', (runner) =>
    holds(plans, workers === 20 ? 6 : 20, async ({ seed, retrySeconds, events, ...plan }) => {
      const handlers = runner === 'claimer' ? ['a'] : plan.handlers
      const runs: { event: string; handler: string; start: number; end: number; isLast: boolean }[] = []
      const site = openSite({
        ...LEASE,
        seed,
        runner,
        workers,
        handlers: ({ clock }) =>
          handlers.map((handler) =>
            on(
              't',
              handler,
              async (given) => {
                const { firstRun, runMs } = given.data as (typeof events)[number]
                const event = nameOf(given)
                const isLast =
                  firstRun === 'succeeds' || runs.some((run) => run.event === event && run.handler === handler)
                // A claimer's loop runs its events one by one, so a slow one would delay the others.
                const ms = runner === 'claimer' ? Math.min(runMs, 1000) : runMs
                runs.push({ event, handler, start: clock.now(), end: clock.now() + ms, isLast })
                await clock.sleep(ms)
                if (!isLast) throw firstRun === 'fails' ? new Error('no') : retryLater({ seconds: retrySeconds })
              },
              { backoff: { firstSeconds: retrySeconds } },
            ),
          ),
      })
      const written = []
      for (const data of events) {
        written.push({ ...site.write(data.group, { data }), at: site.scheduler.now() })
        await site.pass(data.gapMs)
      }
      const isDone = (): boolean => runs.filter(({ isLast }) => isLast).length === events.length * handlers.length
      if (!(await site.until(isDone, 10 * MINUTE))) site.violation('late: some events have not finished')
      for (const { name, group, sequence, at } of written) {
        const before = [name, `${group}${sequence - 1}`]
        for (const run of runs.filter(({ event }) => event === name)) {
          const waits = runs
            .filter(({ event, start }) => before.includes(event) && start < run.start)
            .map(({ end, handler, isLast }) => end + (handler === run.handler && !isLast ? retrySeconds * 1000 : 0))
          const lateMs = run.start - Math.max(at, ...waits)
          if (lateMs > FEW_POLLS_MS) site.violation(`late: ${run.handler} ${name} by ${lateMs} ms`)
        }
      }
      return site
    }),
  )

  it("events start within a few polls, inside and behind one group's backlog", async () => {
    const started = new Set<string>()
    const site = openSite({
      ...LEASE,
      runner: 'worker',
      workers: 0,
      handlers: ({ clock }) => [
        on('slow', 'slow', () => clock.sleep(10 * MINUTE)),
        on('t', 'quick', (event) => void started.add(nameOf(event))),
      ],
    })
    const shardOf = ({ key }: ReturnType<typeof site.write>) => site.outbox.get(key.pk, key.sk)?.shard?.S
    const busyShard = shardOf(site.write('busy', { type: 'slow' }))
    const addBacklog = async (rows: number): Promise<void> => {
      for (let n = 0; n < rows; n += 1) site.write('busy', { type: 'slow' })
      await site.pass(1)
    }
    const writeInBusyShard = async (): Promise<string> => {
      const event = site.write()
      if (shardOf(event) === busyShard) return site.pass(1).then(() => event.name)
      site.outbox.delete(event.key.pk, event.key.sk)
      return writeInBusyShard()
    }
    await addBacklog(6000)
    const inside = await writeInBusyShard()
    await addBacklog(300)
    await site.pass(MINUTE)
    for (let n = 0; n < workers; n += 1) site.scheduler.in(n * 7, site.employ)
    expect(await site.until(() => started.has(inside), FEW_POLLS_MS)).toBe(true)
    const behind = await writeInBusyShard()
    expect(await site.until(() => started.has(behind), FEW_POLLS_MS)).toBe(true)
  })
})
