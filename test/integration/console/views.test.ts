import { afterAll, expect, it, onTestFinished } from 'vitest'
import { readEventDetails } from '../../../src/console/views/event-details.ts'
import { findEvents, listTimers } from '../../../src/console/views/event-lists.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { DAY } from '../../support/durations.ts'
import { startSystem } from '../../support/setups/system.ts'

const fail = () => Promise.reject(new Error('The truck is full'))
const paid = { source: 'payment', type: 'order.paid', data: {} }
const shop = await startSystem(createFakeDynamo().client, {
  shipping: { handlers: [on(['order.paid', 'parcel.lost'], 'ship', fail, { maxAttempts: 1 })] },
  mail: { handlers: [on('order.placed', 'notify', () => {})] },
  payment: { handlers: [on('order.placed', 'charge', (_, ctx) => ctx.commit([], { events: [paid] }))] },
})
afterAll(shop.stop)
const { system } = shop
const id = await shop.write({ source: 'Web Shop', key: 'order 17' })
await shop.write({ type: 'order.unpaid', timer: 'unpaid/17', deliverAt: shop.clock.now() + DAY })
shop.send(JSON.stringify({ specversion: '1.0', id: '../7', source: '/carrier', type: 'parcel.lost' }))
await shop.run()

it.each([
  ['a dead letter by its type', 'ORDER.PAID', 'order.paid'],
  ['a dead letter that came from another system', 'parcel', 'parcel.lost'],
  ['a handled event by a source and key that contain spaces', 'Web Shop order 17', 'order.placed'],
  ['a timer by its whole name', 'unpaid/17', 'order.unpaid'],
  ['a timer by a part of its name', 'paid/1', 'order.unpaid'],
  ['a timer by its source and name', 'shop unpaid/17', 'order.unpaid'],
  ['a handled event by its id', id, 'order.placed'],
])("the console's search finds %s", async (_, text, type) => {
  const { events } = await findEvents(system, text, undefined)
  expect(events).toMatchObject([{ type }])
  expect(await readEventDetails(system, { id: events[0]?.id }, undefined)).toMatchObject({ event: { type } })
})

it("an event's timeline shows the error and stack trace of a dead-lettered follow-up event", async () => {
  const stack = [expect.stringMatching(/views\.test\.ts\S*:9:/)]
  expect((await readEventDetails(system, { id }, undefined))?.timeline).toMatchObject([
    { id, stateName: 'handled' },
    {
      stateName: 'dead',
      writtenBy: 'payment/charge',
      handlers: [{ steps: [{ failure: 'Error: The truck is full', stack }] }],
    },
  ])
})

it.each([
  ['a name that only contains that of a timer', 'unpaid/170'],
  ['text that is too long for a name', 'x'.repeat(600)],
])("the console's search finds nothing for %s", async (_, text) => {
  expect((await findEvents(system, text, undefined)).events).toEqual([])
})

it.each([
  [['audit'], 'not started', '2 of 3 handled'],
  [['audit', 'count'], 'not started', '2 of 4 handled'],
  [[], 'handled', undefined],
])('the list of `dev` counts the handlers of an event that %j have not started', async (names, stateName, progress) => {
  const outline = { name: 'reports', handlers: names.map((name) => ({ name, types: ['order.placed'] })) }
  const { events, kinds } = await findEvents(system, id, { files: () => [{ outline }], unhandled: () => [] } as never)
  expect(events[0]?.progress).toBe(progress)
  expect(kinds?.[0]?.progress).toBe(progress)
  expect(events[0]?.stateName).toBe(stateName)
})

it('the console lists timers with their names', async () => {
  expect(await listTimers(system)).toMatchObject({ events: [{ timer: 'unpaid/17' }], more: false })
})

it('a short search prefers names to ids, and a part of an id still finds its event', async () => {
  const own = await startSystem(createFakeDynamo().client, {
    shipping: { handlers: [on('parcel.lost', 'ship', fail, { maxAttempts: 1 }), on('order.placed', 'note', () => {})] },
  })
  onTestFinished(own.stop)
  const uuid = '3fa9c1d2-5b0e-4c47-9a53-0d1f6c2e8b74'
  const sources = { [uuid]: 'shop', first: 'depot-A9', second: 'depot-5b0e', '5b0': 'partner' }
  for (const [id, source] of Object.entries(sources))
    own.send(JSON.stringify({ specversion: '1.0', id, source, type: 'parcel.lost' }))
  const handled = await own.write({ key: 'c1' })
  await own.run()
  const find = async (text: string) => (await findEvents(own.system, text, undefined)).events.map(({ id }) => id).sort()

  expect(await find('a9')).toEqual(['depot-A9/first'])
  expect(await find('c1')).toEqual([handled])
  expect(await find('5b0e')).toEqual([uuid, 'depot-5b0e/second'])
  expect(await find('5b0')).toEqual(['depot-5b0e/second', 'partner/5b0'])
  for (const part of ['3FA', ' 3f ', '3fa9c1d2', '0d1f6c2e8b74']) expect(await find(part)).toEqual([uuid])
})
