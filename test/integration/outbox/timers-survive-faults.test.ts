import { describe, expect, it } from 'vitest'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { HOUR } from '../../support/durations.ts'
import { asks, atEachRequest, refused, unanswered, type WireFault } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

const TIMER = { source: 'shop', timer: 'reminder' }

/**
 * Sets a named timer that is due in one hour. Tests can inject faults into the requests of the returned `writer`
 * through `shop.operator`.
 */
async function withTimer() {
  const shop = openWiredShop()
  const start = shop.clock.now()
  const at = (hours: number) => ({
    events: [{ ...TIMER, type: 'order.placed', data: hours, deliverAt: new Date(start + hours * HOUR) }],
  })
  const writer = createOutbox({ client: shop.system.dynamo, tableName: shop.direct.outboxTable, clock: shop.clock })
  await shop.outbox.transact(at(1))
  const waiting = (): number[] =>
    shop.outboxRows
      .items()
      .flatMap(({ shard, due }) => (shard?.S?.startsWith('t#') ? (Number(due?.N) - start) / HOUR : []))
  return Object.assign(shop, { at, waiting, writer })
}

describe.each<[string, WireFault]>([
  ['fails', refused()],
  ['is denied', refused('AccessDeniedException')],
  ['loses its response', unanswered],
])('when any single DynamoDB request %s', (_, fault) => {
  it.each([
    ['reschedules', (shop: Awaited<ReturnType<typeof withTimer>>) => shop.writer.transact(shop.at(2)), [2]],
    ['cancels', (shop: Awaited<ReturnType<typeof withTimer>>) => shop.writer.transact({ cancels: [TIMER] }), []],
  ])('a call that %s a timer either succeeds, or throws and changes nothing', (_, call, waiting) =>
    atEachRequest(
      withTimer,
      (shop) => shop.operator,
      call,
      async (shop, match, where) => {
        shop.operator.once(match, fault)
        const expected = await call(shop).then(
          () => waiting,
          () => [1],
        )
        expect(shop.waiting(), where).toEqual(expected)
      },
    ),
  )
})

it('rescheduling a named timer uses only transactional reads and writes', async () => {
  const shop = await withTimer()
  await shop.writer.transact(shop.at(2))
  expect(shop.operator.requests.filter((request) => !asks('Transact')(request))).toEqual([])
})

describe('a handler that reschedules its own timer', () => {
  it.each([
    ['sets the new time if no other caller has changed the timer since it fired', undefined, [5]],
    ["does not undo another caller's cancellation made after the timer fired", { cancels: [TIMER] }, []],
    ['does not overwrite a time that another caller set after the timer fired', 3, [3]],
  ])('%s', async (_, meanwhile, waiting) => {
    const shop = await withTimer()
    const row = shop.outboxRows.items().find(({ shard }) => shard !== undefined)
    shop.skip(HOUR)
    shop.outboxRows.put({ ...row, shard: { S: 'p#00' } })
    shop.handle = async ({ ctx }) => {
      if (meanwhile !== undefined)
        await shop.writer.transact(typeof meanwhile === 'number' ? shop.at(meanwhile) : meanwhile)
      await ctx.commit([], shop.at(5))
    }
    await shop.run()
    expect(shop.done.length).toEqual(1)
    expect(shop.waiting()).toEqual(waiting)
  })
})
