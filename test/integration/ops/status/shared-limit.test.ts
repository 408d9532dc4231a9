import { expect, it } from 'vitest'
import { on } from '../../../../src/consumer/index.ts'
import { readStatus } from '../../../../src/ops/index.ts'
import { MINUTE } from '../../../support/durations.ts'
import { asks, refused } from '../../../support/faults/wire.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const SES = { name: 'ses', runs: 1, perSeconds: 15 }
type Groups = { readonly news?: string; readonly confirm?: string }

/** 10 confirmations wait behind 60 newsletters, under one limit and in one queue. */
async function openShop(groups: Groups = {}, fifo = true, newsletters = 61) {
  const lastRun: Record<string, number> = {}
  const handlers = (limits = { news: SES, confirm: SES }) =>
    Object.entries(limits).map(([name, rateLimit]) =>
      on(name, name, () => void Object.assign(lastRun, { [`c/${name}`]: shop.clock.now() }), { rateLimit }),
    )
  const shop = openWiredShop({ handlers: handlers(), fifo })
  for (const [type, events] of [['news', newsletters] as const, ['confirm', 10] as const]) {
    for (const _ of upTo(events)) await shop.write({ type, group: groups[type] })
    await shop.run()
  }
  const status = async () => {
    const { limits = [], notes, concerns } = await readStatus(shop.direct)
    expect(concerns.filter(({ kind }) => kind !== 'no-sweeper')).toEqual([])
    return { limits, notes, lines: limits.map(({ name, backlog }) => `${name} ${backlog}`) }
  }
  /** Drains the backlog, and returns by how many minutes each estimate was too late. */
  const errorsOf = async ({ limits }: Awaited<ReturnType<typeof status>>): Promise<number[]> => {
    await shop.run(60 * MINUTE)
    return limits.map(({ name, endAt = 0 }) => Math.abs(endAt - (lastRun[name] ?? 0)) / MINUTE)
  }
  return { shop, handlers, status, errorsOf }
}

it.each([
  ['ungrouped events', {}, true],
  ['a standard queue', {}, false],
  ['newsletters in one group', { news: 'list' }, true],
  ['confirmations in one group', { confirm: 'ann' }, true],
  ['one group for each', { news: 'list', confirm: 'ann' }, true],
])('`status` gives each handler of a shared limit its own backlog and a true end, for %s', async (_, groups, fifo) => {
  const { status, errorsOf } = await openShop(groups, fifo)
  const before = await status()
  expect(before.lines).toEqual(['c/confirm 10', 'c/news 60'])
  expect(before.notes.filter((note) => note.includes('ses is shared by c/confirm, c/news'))).toHaveLength(1)
  expect(Math.max(...(await errorsOf(before)))).toBeLessThan(3)
  expect((await status()).notes).toEqual([])
})

it('`status` gives an upper bound if it cannot read the groups that wait', async () => {
  const { shop } = await openShop({ news: 'list' })
  shop.operator.always(asks('Query', 'G#shop/list'), refused('ThrottlingException'))
  const { limits } = await readStatus(shop.system)
  expect(limits).toMatchObject([{ name: 'c/confirm', backlog: 69, bound: 'at most' }, { name: 'c/news' }])
})

it('`status` lets a group end after the turns that another handler has reserved since its first event', async () => {
  const { shop, status, errorsOf } = await openShop({ news: 'list' }, true, 10)
  for (const _ of upTo(40)) await shop.write({ type: 'confirm' })
  await shop.run()
  expect(Math.max(...(await errorsOf(await status())))).toBeLessThan(3)
})

it('`status` does not add a sampled backlog to the other handler of a standard queue', async () => {
  const { shop, status } = await openShop({}, false, 1700)
  const { limits } = await status()
  const { visible, invisible } = shop.queue.depth()
  const messages = visible + invisible
  expect(limits.map(({ backlog }) => backlog)).toEqual([10, messages - 10])
  // The limiter leaves a margin of about 5 %.
  for (const { endAt = 0 } of limits) expect((endAt - shop.clock.now()) / (messages * 15_000)).toBeCloseTo(1.05, 1)
})

it.each([
  ['raised', { news: { ...SES, perSeconds: 10 }, confirm: { ...SES, perSeconds: 10 } }],
  ['split', { news: { ...SES, perSeconds: 20 }, confirm: { ...SES, name: 'urgent' } }],
])('`status` has one line and one note for each handler while their limit is %s', async (how, limits) => {
  const { shop, handlers, status, errorsOf } = await openShop()
  shop.deploy({ handlers: handlers(limits) })
  await shop.run(MINUTE)
  const during = await status()
  expect(during.limits.map(({ limit }) => limit)).toEqual([limits.confirm, limits.news])
  expect(during.lines[0]).toBe('c/confirm 10')
  expect(during.notes.filter((note) => note.includes('waiting for a turn'))).toHaveLength(2)
  expect(during.notes.some((note) => note.includes('is shared'))).toBe(how === 'raised')
  expect(Math.max(...(await errorsOf(during)))).toBeLessThan(6)
})
