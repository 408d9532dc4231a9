import { expect, it } from 'vitest'
import { readEventDetails } from '../../../../src/console/views/event-details.ts'
import { on } from '../../../../src/consumer/index.ts'
import { formatTime } from '../../../../src/ops/format.ts'
import { showEvent } from '../../../../src/ops/index.ts'
import { checkSystem } from '../../../../src/ops/system.ts'
import { MINUTE } from '../../../support/durations.ts'
import { openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const notesOf = async ({ direct }: WiredShop, id: string) => (await showEvent(direct, { id }))?.notes

it('`show` notes that a handler with `emits` wrote no event, unless it declined the event or works in pages', async () => {
  const emits = ['parcel.booked']
  const events = [{ source: 'shipping', type: 'parcel.booked', data: {} }]
  const item = () => ({ Put: { TableName: 'ledger-c', Item: { pk: 'parcels', sk: 'booked' } } })
  const handlers = [
    on('order.placed', 'swallows', () => {}, { emits }),
    on('order.placed', 'writes', (_, ctx) => ctx.commit([], { events }), { emits }),
    on('order.placed', 'declines', () => {}, { emits, when: () => false }),
    on('order.placed', 'pages', (_, ctx) => ctx.commit([item()], ctx.cursor ? {} : { events, next: 1 }), {
      emits,
    }),
    on('order.placed', 'fails', () => Promise.reject(new Error('no')), { emits, maxAttempts: 1 }),
    on('order.placed', 'plain', () => {}),
  ]
  const shop = openWiredShop({ handlers, ignore: emits })
  const [id] = await shop.order(['a'])
  await shop.run(MINUTE)
  const states = (await showEvent(shop.direct, { id }))?.handlers.filter(({ status }) => status !== 'done')
  expect(states?.map(({ name }) => name)).toEqual(['c/fails'])
  const notes = ['c/swallows finished without a follow-up event.']
  expect(await notesOf(shop, id)).toEqual(notes)
  expect((await readEventDetails(checkSystem('test', shop.direct), { id }, undefined))?.notes).toEqual(notes)
})

it('`show` says when a handler crashed, with a command for the logs of that time', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 2 } })
  const crashes: number[] = []
  shop.handle = () => {
    crashes.push(shop.clock.now())
    return shop.crash()
  }
  const [id] = await shop.order(['a'])
  expect(await notesOf(shop, id)).toBeUndefined()
  const expectLastCrash = async (): Promise<void> => {
    const [note = ''] = (await notesOf(shop, id)) ?? []
    const [from = 0, to = 0] = /--start-time (\d+) --end-time (\d+)/.exec(note)?.slice(1).map(Number) ?? []
    expect(note).toContain(`c/pay last crashed or timed out between ${formatTime(from)} and ${formatTime(to)}`)
    expect(crashes.at(-1)).toSatisfy((at) => from <= at && at <= to)
    expect(to - from).toBeLessThan(5 * MINUTE)
  }
  shop.skip(2 * MINUTE)
  await expectLastCrash()
  await shop.run(100 * MINUTE)
  expect(await shop.listed()).toEqual(['a dead'])
  await expectLastCrash()

  const address = { name: 'shop fn', region: 'eu-west-1', profile: 'prod' }
  const details = await readEventDetails(checkSystem('test', shop.direct), { id }, undefined, () => address)
  expect(details?.logCommands).toEqual([
    expect.stringMatching(
      /^aws logs .*--function-name 'shop fn' .* --profile prod\)" .* --region eu-west-1 --profile prod$/,
    ),
  ])
})

it('`show` reports no crash for a handler that threw', async () => {
  const shop = openWiredShop()
  const [id] = await shop.order(['a'])
  await shop.run(10 * MINUTE)
  expect(await notesOf(shop, id)).toBeUndefined()
})

it('`show` does not blame the routes if a handler was deployed after the event reached its queue', async () => {
  const pay = on('order.placed', 'pay', () => {})
  const shop = openWiredShop({ handlers: [pay] })
  const [id] = await shop.order(['a'])
  await shop.run(60 * MINUTE)
  shop.deploy({ handlers: [pay, on('order.placed', 'later', () => {})] })
  await shop.order(['b'])
  await shop.run(MINUTE)
  expect(await notesOf(shop, id)).toBeUndefined()
})
