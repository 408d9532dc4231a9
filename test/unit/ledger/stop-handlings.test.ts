import { expect, it } from 'vitest'
import { messageDue, stateOf } from '../../../src/ledger/format/state.ts'
import { stopLedgerEntries } from '../../../src/ledger/operations/change-ledger-entry.ts'
import { emptyLedgerEntry, readLedgerEntries } from '../../../src/ledger/store/ledger-entries.ts'
import { DAY } from '../../support/durations.ts'
import { asks, precededBy, refused } from '../../support/faults/wire.ts'
import { openWiredShop } from '../../support/setups/wired-shop.ts'

function open(ids: readonly string[], shop = openWiredShop(), { inMs = 0, keepDays = 7, takes = true } = {}) {
  const ledger = { client: shop.system.dynamo, tableName: shop.ledgerTable, clock: shop.clock }
  const keys = ids.map((id) => ({ id, name: 'c/pay' }))
  const now = shop.clock.now()
  const rows = keys.map((key) => ({
    ...emptyLedgerEntry(ledger, key),
    dueAt: now + inMs,
    keepSeconds: keepDays * 86_400,
  }))
  return {
    now,
    stop: () => stopLedgerEntries(rows, { action: 'discard', by: 'ann', at: now }, () => takes),
    read: async () => (await readLedgerEntries(ledger, keys)).flatMap(({ row }) => row ?? []),
    transactions: () => shop.operator.requests.filter(asks('TransactWrite')).length,
  }
}

it('discarding events updates the ledger in transactions of 25 rows', async () => {
  const { stop, read, transactions } = open(Array.from({ length: 60 }, (_, n) => `event-${n}`))
  expect((await stop()).filter(({ isClosed }) => isClosed)).toHaveLength(60)
  expect((await read()).map((row) => stateOf(row))).toEqual(Array(60).fill('discarded'))
  expect(transactions()).toBe(3)
})

it('discarding skips an event that was handled in the meantime', async () => {
  const shop = openWiredShop()
  shop.fix()
  const [handled] = await shop.order([1])
  const { stop, read } = open([handled, 'other'], shop)
  expect((await stop()).map(({ isClosed, last }) => [isClosed, stateOf(last.row)])).toEqual([
    [false, 'handled'],
    [true, 'none'],
  ])
  expect((await read()).map((row) => stateOf(row))).toEqual(['handled', 'discarded'])
})

it("discarding skips an event that no longer matches the operator's filter", async () => {
  const shop = openWiredShop()
  const [dead] = await shop.order([1])
  const { stop, read } = open([dead], shop, { takes: false })
  expect(await stop()).toMatchObject([{ isClosed: false }])
  expect((await read()).map((row) => stateOf(row))).toEqual(['dead'])
})

it('discarding falls back to individual writes if the transaction is too large', async () => {
  const shop = openWiredShop()
  shop.operator.once(asks('TransactWrite'), refused('ValidationException'))
  const { stop, read } = open(['a', 'b'], shop)
  await stop()
  expect((await read()).map((row) => stateOf(row))).toEqual(['discarded', 'discarded'])
})

it('discarding waits for writes in flight before rethrowing AccessDeniedException', async () => {
  const shop = openWiredShop()
  shop.operator.once(asks('TransactWrite'), refused('AccessDeniedException'))
  let isLateWriteSent = false
  const late = async (): Promise<void> => {
    await new Promise(setImmediate)
    isLateWriteSent = true
  }
  shop.operator.once(asks('TransactWrite'), precededBy(late))
  const ids = Array.from({ length: 26 }, (_, n) => `event-${n}`)
  await expect(open(ids, shop).stop()).rejects.toMatchObject({ name: 'AccessDeniedException' })
  expect(isLateWriteSent).toBe(true)
})

it.each([
  ['at least 30 days', 7, 30],
  ['the configured retention period if that exceeds 30 days', 90, 90],
])("a discarded timer's ledger row is kept past the timer's due time for %s", async (_, keepDays, days) => {
  const { stop, read, now } = open(['later'], undefined, { inMs: 200 * DAY, keepDays })
  await stop()
  expect((await read()).map((row) => [messageDue(row), row.expires])).toEqual([
    [now + 200 * DAY, Math.floor((now + (200 + days) * DAY) / 1000)],
  ])
})
