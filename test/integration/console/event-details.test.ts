import { expect, it } from 'vitest'
import type { DevTools } from '../../../src/console/views/api.ts'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { on } from '../../../src/consumer/index.ts'
import { readCauses } from '../../../src/ops/find/chain.ts'
import { readEventById } from '../../../src/ops/find/find-event.ts'
import { forget } from '../../../src/ops/index.ts'
import { checkSystem } from '../../../src/ops/system.ts'
import { MINUTE } from '../../support/durations.ts'
import { openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'

const detailsOf = (shop: WiredShop, query: Record<string, string>, dev?: DevTools) =>
  readEventDetails(checkSystem('console', shop.direct), query, dev)

it("the console's timeline marks a forgotten event that has no related events", async () => {
  const shop = openWiredShop()
  const [id, other] = await shop.order(['a', 'b'])
  await forget(shop.direct, { id }, WHY)

  expect((await detailsOf(shop, { id }))?.timeline).toMatchObject([{ id, forgotten: true }])
  expect((await detailsOf(shop, { id: other }))?.timeline[0]).not.toHaveProperty('forgotten')
})

it('`dev` offers no command for logs on AWS after a crash', async () => {
  const shop = openWiredShop()
  shop.handle = shop.crash
  const [id] = await shop.order(['a'])
  shop.skip(2 * MINUTE)
  const unused = () => Promise.reject(new Error('not used'))
  const dev = {
    files: () => [],
    runs: () => [],
    unhandled: () => [],
    send: unused,
    sendNow: unused,
    retry: unused,
  } as never

  expect((await detailsOf(shop, { id }))?.logCommands).toHaveLength(1)
  expect(await detailsOf(shop, { id }, dev)).toMatchObject({ notes: [], logCommands: [] })
})

it.for([{}, { fold: 'yes' }])('two events that name each other as cause are shown once each: %o', async (query) => {
  const events = [{ source: 'shop', type: 'order.paid', data: 1 }]
  const pay = on('order.placed', 'pay', (_, ctx) => ctx.commit([], { events }))
  const shop = openWiredShop({ handlers: [pay, on('order.paid', 'ship', () => {})] })
  const [placed] = await shop.order(['a'])
  const paid = (await detailsOf(shop, { id: placed }))?.timeline[1]?.id ?? ''

  // The rows are as if the follow-up event's handler had written the first event's id again.
  const wrote = { S: JSON.stringify([{ id: placed, source: 'shop', type: 'order.placed', key: 'a' }]) }
  for (const row of shop.rows.items()) {
    const names = row['event']?.M
    if (names?.['type']?.S === 'order.placed') shop.rows.put({ ...row, event: { M: { ...names, cause: { S: paid } } } })
    if (names?.['type']?.S === 'order.paid') shop.rows.put({ ...row, wrote })
  }

  const details = await detailsOf(shop, { id: placed, ...query })
  expect(details?.timeline.map(({ id }) => id)).toEqual([paid, placed])
})

it('the causes of an event end where they begin to repeat', async () => {
  const follow = (type: string, name: string, next: string) =>
    on(type, name, (_, ctx) => ctx.commit([], { events: [{ source: 'shop', type: next, data: 1 }] }))
  const handlers = [follow('order.placed', 'pay', 'order.paid'), follow('order.paid', 'ship', 'order.shipped')]
  const shop = openWiredShop({ handlers: [...handlers, on('order.shipped', 'mail', () => {})] })
  const [placed] = await shop.order(['a'])
  const [, paid = '', shipped] = (await detailsOf(shop, { id: placed }))?.timeline.map(({ id }) => id) ?? []

  // The first two events name each other as cause. The third is outside that cycle.
  for (const row of shop.rows.items()) {
    const names = row['event']?.M
    if (names?.['type']?.S === 'order.placed') shop.rows.put({ ...row, event: { M: { ...names, cause: { S: paid } } } })
    if (names?.['type']?.S !== 'order.paid') continue
    const wrote = [...JSON.parse(row['wrote']?.S ?? ''), { id: placed, source: 'shop', type: 'order.placed', key: 'a' }]
    shop.rows.put({ ...row, wrote: { S: JSON.stringify(wrote) } })
  }

  const system = checkSystem('console', shop.system)
  const causes = await readCauses(system, await readEventById(system, shipped ?? ''), 10)
  expect(causes.map(({ id }) => id)).toEqual([paid, placed])
})
