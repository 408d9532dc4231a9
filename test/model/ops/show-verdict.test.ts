import { expect, it } from 'vitest'
import { describeEvent } from '../../../src/cli/render-event.ts'
import { render } from '../../../src/cli/report.ts'
import type { DevTools } from '../../../src/console/views/api.ts'
import { timelineEventOf } from '../../../src/console/views/timeline-event.ts'
import { type EventView, listRetries, showEvent } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { killAtEachRequest, type OrderedGroup, openOrderedGroup } from '../../support/setups/ordered-group.ts'

const textOf = (view: EventView): string => render(describeEvent(view), { width: 400, systemFlags: '' })
const show = async (shop: OrderedGroup, key: number) =>
  (await showEvent(shop.direct, { source: 'shop', key: String(key) })) as EventView

async function expectTrueRuns(shop: OrderedGroup): Promise<void> {
  for (const key of [1, 2, 3, 4]) {
    const view = await show(shop, key)
    // A failed attempt replaces the stored reason, which is the only trace of an earlier crash.
    for (const row of view.handlers.filter(({ attempts }) => attempts === 0)) {
      const text = textOf({ ...view, handlers: [row] })
      const real = shop.runs.filter((run) => `c/${run}` === `${row.name} ${key}`).length
      const [, bound, said] = /runs +(at most )?(\d+)/.exec(text) ?? []
      expect(bound ? [real, real + 1] : [real], text).toContain(Number(said))
      expect(text).not.toMatch(/was running|while it ran/)
    }
  }
}

it('wherever a consumer crashes, `show` does not present a claim as a run', () =>
  killAtEachRequest(async (shop) => {
    await expectTrueRuns(shop)
    await shop.run(HOUR)
    await expectTrueRuns(shop)
  }))

it('a handler that was only claimed when its predecessor hung does not appear to have run twice', async () => {
  const shop = await openOrderedGroup(1, { names: ['invoice', 'charge'] })
  const listed: string[] = []
  shop.handle = async (run) => {
    listed.push(...(await listRetries(shop.direct)).items.map(({ reason }) => reason))
    await shop.commit(run)
    if (run.handler === 'invoice') await new Promise(setImmediate).then(shop.crash)
  }
  await shop.run(HOUR)
  expect(shop.runs).toEqual(['invoice 1', 'charge 1'])
  const view = await show(shop, 1)
  const failure = expect.stringContaining('possibly before this handler started')
  expect(listed).toMatchObject([failure])
  expect(view.handlers[0]).toMatchObject({ name: 'c/charge', failure })
  expect(textOf(view)).toMatch(/c\/charge.*runs +at most 2\n.*c\/invoice.*runs +1\b/s)
  const runs = () => [{ at: 0, handlers: [{ name: 'c/charge', state: 'done' }] }]
  const dev = { runs, files: () => [], unhandled: () => [] } as unknown as DevTools
  expect(timelineEventOf({ ...view, depth: 0 }, [], dev).handlers[0]).not.toHaveProperty('runs')
})
