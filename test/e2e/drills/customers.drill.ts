import { readFile } from 'node:fs/promises'
import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { showEvent } from '../../../src/ops/index.ts'
import { createSweeper } from '../../../src/relay/index.ts'
import { DAY, MINUTE } from '../../support/durations.ts'
import { addFaults } from '../../support/faults/faults.ts'
import { jsonLines } from '../../support/json-lines.ts'
import { upTo } from '../../support/up-to.ts'
import { openDrill } from './drill.ts'
import { createProvider } from './provider.ts'

const ADDRESS = 'zoe@example.org'

it('`forget` accepts a prefix of the event id', async () => {
  const drill = await openDrill({ shop: { handlers: [on('order.placed', 'mail', () => {})] } })
  const id = await drill.write({ key: 'order/17', data: ADDRESS })
  await drill.run()
  await drill.type(`forget ${id.slice(0, 8)} --reason "request 204" --yes`)
  expect((await drill.type('show shop order/17 --data')).words).toContain('data deleted')
  expect(await drill.search(ADDRESS)).toEqual([])
})

it('`forget --undelivered` erases an event that is still being retried, and stops the retries', async () => {
  const provider = createProvider()
  const drill = await openDrill({ shop: { handlers: [provider.handler('pay', {})] } })
  await drill.write({ key: 'order/17', data: ADDRESS })
  await drill.run(MINUTE)
  const next = await drill.read('operate/forget.md')
  expect((await next('forget', 2)).words).toContain('--undelivered')
  expect((await drill.type('forget shop order/17 --undelivered --yes', 1)).words).toMatch(
    /may remain in queue shop.fifo, until 2/,
  )
  const { calls } = provider
  await drill.run(20 * MINUTE)
  await drill.type('forget shop order/17 --yes')
  expect(provider.calls).toEqual(calls)
  expect(await drill.search(ADDRESS)).toEqual([])
})

/**
 * Starts three consumers (payments, shipping, mail) in which each order causes a chain of follow-up events, and places
 * three orders. The handler that books the parcel always fails.
 */
async function openChain() {
  const step = (type: string, name: string, ...effects: string[]) =>
    on(type, name, ({ data }, ctx) =>
      ctx.commit([], { events: effects.map((effect) => ({ source: name, type: effect, data })) }),
    )
  const drill = await openDrill({
    payments: { handlers: [step('order.placed', 'charge', 'order.paid', 'mail.requested')] },
    shipping: {
      handlers: [
        step('order.paid', 'pack', 'parcel.packed'),
        createProvider().handler('book', { maxAttempts: 1 }, 'parcel.packed'),
      ],
    },
    mail: { handlers: [on('mail.requested', 'send', () => {})] },
  })
  for (const [n, group, email] of [
    [17, 'customer-9', ADDRESS],
    [18, 'customer-9', ADDRESS],
    [19, 'customer-90', 'max@example.org'],
  ] as const)
    await drill.write({ key: `order/${n}`, group, data: { email, note: 'packed as gzip '.repeat(200) } })
  await drill.run()
  return drill
}

it('`show` traces an order and its follow-up events across three consumers, without a table scan', async () => {
  const drill = await openChain()
  const { words } = await (await drill.read('operate/status.md#follow-an-event'))('show')
  expect(words).toMatch(
    /order\.placed shop order\/17 \(this event\).*charge handled .*order\.paid .*pack handled .*book dead: .*503.*mail\/send handled ! This chain/,
  )
  const requests = addFaults(drill.system.dynamo)
  const { chain } =
    (await showEvent(drill.system, { source: 'shop', key: 'order/17' }, { onEstimate: () => true })) ?? {}
  const fromParcel = await showEvent(drill.system, { id: chain?.events[2]?.id ?? '' }, { onEstimate: () => true })
  expect(fromParcel?.chain).toEqual(chain)
  expect(requests.calls).not.toContain('ScanCommand')
})

it("`forget --related` erases only the given customer's events, including follow-up events", async () => {
  const drill = await openChain()
  const next = await drill.read('operate/forget.md')
  expect((await next('forget', 1)).words).toMatch(
    /Add --related .* parcel\.packed pack \(dead letter\) .* order\.paid .* mail\.requested/,
  )
  expect((await next('forget', 0, 'dry')).words).toContain('The data of 8 events would be deleted')
  expect((await next('forget')).words).toContain('Deleted the data of 8 events')
  expect(await drill.json('status', 1)).toMatchObject({
    handlers: [{ dead: 1 }],
    consumers: [{}, { deadLetters: { visible: 1 } }, {}],
  })
  expect(await drill.search(ADDRESS)).toEqual([])
  expect(await drill.search('max@example.org')).toEqual(['outbox', 'ledger of shipping'])
})

it.each([
  ['never fire if the operator follows the page', true],
  ['still fire if the operator erases only the group', false],
])("a producer's timer and scheduled event %s", async (_, follows) => {
  const reminded: unknown[] = []
  const remind = on('order.reminder', 'remind', ({ data }) => void reminded.push(data))
  const drill = await openDrill({ shop: { handlers: [on('order.placed', 'mail', () => {}), remind] } })
  const later = { type: 'order.reminder', deliverAt: drill.clock.now() + 90 * DAY }
  await drill.write({ group: 'customer-9', data: ADDRESS })
  await drill.write({ ...later, timer: 'win-back/customer-9', data: ADDRESS })
  await drill.write({ ...later, key: 'review/17', data: ADDRESS })
  await drill.write({ ...later, data: ADDRESS })
  await drill.write({ ...later, timer: 'win-back/customer-90', data: 'max@example.org' })
  await drill.run(5 * MINUTE)

  const next = await drill.read('operate/forget.md')
  const { words } = await next('forget shop --group')
  const [, search = '', erase = ''] = /without a group.*?`(search .*?)`.*?`(forget .*?)`/.exec(words) ?? []
  const [, show = ''] = /every source.*?`(show .*?)`/.exec(words) ?? []
  const lookUp = show.replace('<source>', 'shop').replace('<name>', 'win-back/customer-9')
  const page = await readFile('docs/operate/forget.md', 'utf8')
  expect(page).toContain(`Erase each with \`${erase}\``)
  expect(page).toContain(`as in \`${lookUp}\``)
  if (follows) {
    const events: { id: string; body?: string }[] = jsonLines((await next('search')).out)
    expect(jsonLines((await drill.type(search)).out)).toEqual(events)
    expect(events).toContainEqual(expect.objectContaining({ timer: 'win-back/customer-9' }))
    expect(events).toContainEqual(expect.objectContaining({ key: 'review/17' }))
    for (const { id, body } of events)
      if (body?.includes(ADDRESS)) await drill.type(`${erase.replace('<id>', id)} --yes`)
  }

  drill.skip(91 * DAY)
  const { dynamo: client, outboxTable: tableName } = drill.system
  await createSweeper({ client, tableName, routes: drill.routes(), clock: drill.clock })()
  await drill.run()
  expect(reminded.sort()).toEqual(['max@example.org', ...(follows ? [] : [ADDRESS, ADDRESS, ADDRESS])])
  expect(await drill.search(ADDRESS)).toEqual(follows ? [] : ['outbox'])
})

it('`show` paginates a chain of 1,000 events in which each event caused the next', async () => {
  const again = on('order.placed', 'loop', ({ key }, ctx) =>
    ctx.commit([], {
      events: key === '1000' ? [] : [{ source: 'shop', type: 'order.placed', key: `${Number(key) + 1}`, data: {} }],
    }),
  )
  const drill = await openDrill({ shop: { handlers: [again] } })
  await drill.write({ key: '1' })
  await drill.run()
  expect((await drill.type('show shop 700')).words).toMatch(/Caused by .* shop 675 .* shop 700 .* Add --page 2\./)
  const pages = [await drill.json('show shop 1 --limit 600'), await drill.json('show shop 1 --limit 600 --page 2')]
  expect(pages.map(({ chain }) => chain.more)).toEqual([true, false])
  expect(pages.flatMap(({ chain }) => chain.events).map(({ key }) => Number(key))).toEqual(upTo(1000))
})
