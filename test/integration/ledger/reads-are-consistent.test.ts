import { expect, it } from 'vitest'
import { discard, forget, redrive } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { asks, type Request, readsIndex, type WireFault } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, WHY } from '../../support/setups/wired-shop.ts'

const isRead = (request: Request): boolean => /Get|Query/.test(request.action) && !readsIndex(request)

it('the consumer and operator commands use strongly consistent reads for event state in the ledger', async () => {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold', maxAttempts: 2 } })
  const ids = await shop.order([1, 2, 3, 4], 'g')
  await shop.run(HOUR)
  await discard(shop.system, { ...WHY, select: { ids: [ids[0]] } })
  await shop.run(HOUR)
  await forget(shop.system, { id: ids[1] }, ANN)
  await shop.run(HOUR)
  shop.fix()
  await redrive(shop.system, { ...ANN, select: { all: true } })
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 3', 'pay 4'])
  const reads = [...shop.consumer.requests, ...shop.operator.requests].filter(isRead)
  const own = reads.filter(({ text }) => [...ids, 'hold ', 'pause'].some((key) => text.includes(key)))
  expect(own.length).toBeGreaterThan(20)
  expect(own.filter(({ text }) => !text.includes('"ConsistentRead":true'))).toEqual([])
})

/** Simulates a throttled BatchGetItem, which succeeds but returns every key in `UnprocessedKeys`. */
const throttled: WireFault = async (_, { input }) => ({ Responses: {}, UnprocessedKeys: Object(input).RequestItems })

it('a group stays blocked by its dead letter when a ledger read is throttled', async () => {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
  await shop.order([1], 'g')
  shop.fix()
  const end = shop.consumer.always(asks('BatchGetItem', '! hold'), throttled)
  await shop.order([2], 'g')
  end()
  await shop.run(HOUR)
  expect(shop.done).toEqual([])
  expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
})

it('a consumer stores no error message for an event that `forget` erased, even if ledger reads are throttled', async () => {
  const shop = openWiredShop({ handler: { maxAttempts: 8 } })
  await shop.write({ key: 'k' })
  await shop.relayPending()
  await forget(shop.system, { source: 'shop', key: 'k' }, ANN)
  shop.consumer.always((request) => shop.runs.length > 0 && asks('BatchGetItem', '! forgotten')(request), throttled)
  await shop.deliver()
  expect(shop.runs).toEqual(['pay k'])
  expect(shop.inTables('secret')).toEqual([])
})

it('`forget` follows Query pagination, and erases every item of a group', async () => {
  const shop = openWiredShop({ names: ['mail', 'pay'], handler: { onDeadLetter: 'continue' } })
  await shop.order([1, 2, 3], 'g')
  shop.operator.always(asks('Query'), (_, { input }) => shop.fake.execute('Query', { ...input, Limit: 1 }))
  expect(await forget(shop.system, { source: 'shop', group: 'g' }, ANN)).toMatchObject({ entries: 6, messages: 6 })
  expect(shop.search('secret')).toEqual([])
})
