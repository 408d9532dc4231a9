import { expect, it } from 'vitest'
import { MALFORMED } from '../../../../src/base/stored-texts.ts'
import { on, permanentError, retryLater } from '../../../../src/consumer/index.ts'
import type { LedgerRow } from '../../../../src/ledger/format/ledger-row.ts'
import { findOldRuns } from '../../../../src/ops/dead-letters/old-runs.ts'
import { discard, type OutboxSystem, redrive, replay } from '../../../../src/ops/index.ts'
import type { DeadItem } from '../../../../src/ops/stored-messages/dead-item.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, nth, refused } from '../../../support/faults/wire.ts'
import { CONTINUE } from '../../../support/setups/grouped-shop.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

const ALL = { ...ANN, select: { all: true } } as const
const bug = () => Promise.reject(new TypeError("Cannot read properties of undefined (reading 'id')"))
const refuse = () => Promise.reject(permanentError('refused'))
const warningsOf = async (system: OutboxSystem) => (await redrive(system, { ...ALL, dryRun: true })).warnings
const A_DAY_OLD = [expect.stringMatching(/In c\/pay, 1 event first failed 1 d 2 h ago\. .* a call may have succeeded/)]

async function openFailed(handle: WiredShop['handle'], options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop(options)
  shop.handle = handle
  await shop.order(['a'], 'g')
  return shop
}

async function replayAll(shop: WiredShop, more = {}) {
  await replay(shop.direct, {
    ...ANN,
    source: 'shop',
    group: 'g',
    consumer: 'c',
    handlers: ['c/pay'],
    again: true,
    ...more,
  })
  await shop.run(MINUTE)
}

it.each([
  [new Error('answered 502'), 1000],
  [new Error('Invalid JSON received from the Stripe API'), 1000],
  [new Error('The provider has sent nonsense'), 0],
  [new TypeError('x is not a function'), 0],
])('1,000 old dead letters with "%s" give one warning, and %i notes', async (error, marked) => {
  const shop = openWiredShop()
  shop.handle = () => Promise.reject(error)
  for (let n = 0; n < 100; n++) await shop.order(Array.from({ length: 10 }, (_, m) => `k${n}.${m}`))
  shop.skip(26 * HOUR)
  const notes: unknown[] = []
  const { warnings } = await redrive(shop.direct, { ...ALL, dryRun: true, onOutcome: ({ note }) => notes.push(note) })
  expect(warnings).toEqual([expect.stringContaining('In c/pay, 1,000 events first failed up to 1 d 2 h ago.')])
  expect(notes.filter(Boolean)).toHaveLength(marked)
})

it.each([false, true])('warns from five hours on, and still redrives (only in the DLQ: %s)', async (withoutLetters) => {
  const shop = await openFailed(bug, { withoutLetters })
  shop.skip(5 * MINUTE)
  expect(await warningsOf(shop.direct)).toBeUndefined()
  shop.skip(290 * MINUTE)
  expect(await warningsOf(shop.direct)).toBeUndefined()
  shop.skip(5 * MINUTE)
  expect(await warningsOf(shop.direct)).toEqual([expect.stringMatching(/first failed 5 h.* Before you redrive/)])
  expect(await redrive(shop.direct, ALL)).toMatchObject({ done: 1, warnings: [expect.stringContaining('twice')] })
})

it('warns once for each handler', async () => {
  const shop = await openFailed(bug, { names: ['mail', 'pay'] })
  shop.skip(26 * HOUR)
  expect((await warningsOf(shop.direct))?.toSorted()).toEqual([expect.stringMatching(/^In c\/mail/), ...A_DAY_OLD])
})

it("keeps the age of one handler out of another's warning about a server error", async () => {
  const handle: WiredShop['handle'] = ({ handler }) =>
    handler === 'mail' ? Promise.reject(new Error('answered 502')) : bug()
  const shop = await openFailed(handle, { names: ['mail', 'pay'] })
  shop.skip(26 * HOUR)
  expect(await warningsOf(shop.direct)).toEqual([expect.not.stringContaining('c/pay'), ...A_DAY_OLD])
})

it('counts only the old events, and reports the age of the oldest', async () => {
  const shop = await openFailed(bug, { handler: CONTINUE })
  for (const key of ['b', 'c']) {
    shop.skip(13 * HOUR)
    await shop.order([key], 'g')
  }
  expect(await warningsOf(shop.direct)).toEqual([expect.stringContaining('2 events first failed up to 1 d 2 h ago')])
})

it('does not count committed pages as failed runs', async () => {
  const shop = await openFailed(({ ctx }) => (ctx.cursor ? refuse() : ctx.commit([], { next: 1 })))
  await shop.run(26 * HOUR)
  expect(await shop.listed()).toEqual(['a dead'])
  expect(await warningsOf(shop.direct)).toBeUndefined()
})

it('finds no old run in a row that has finished meanwhile, or in a reason that names no handler', () => {
  const item = { where: 'row', handler: 'worker', reason: 'w/pay: a bug', since: 0 } as DeadItem
  const finished = { name: 'w/pay', status: 'done', runs: 2, changed: 0 } as LedgerRow
  expect(findOldRuns(item, [], 26 * HOUR)).toHaveLength(1)
  expect(findOldRuns(item, [finished], 26 * HOUR)).toEqual([])
  expect(findOldRuns({ ...item, reason: `${MALFORMED}no body` }, [], 26 * HOUR)).toEqual([])
})

it('finds a recent server error in the reason if it cannot read the ledger rows', async () => {
  const shop = await openFailed(() => Promise.reject(new Error('answered 502')))
  shop.operator.once(nth(2, asks('BatchGetItem')), refused())
  expect(await warningsOf(shop.system)).toEqual([expect.stringContaining('got HTTP 500 or 502')])
})

it("does not warn of a worker's event that had no handler", async () => {
  const { write, start, handler, until, isDead, pass, system } = openWiredWorkers()
  await write({ type: 'another.type', data: 'a' })
  const worker = start([handler('pay')])
  await until(() => isDead('a'), 3 * HOUR)
  await worker.stop()
  await pass(26 * HOUR)
  for (const one of [system, { ...system, ledgerTables: [] }])
    expect(String(await warningsOf(one))).not.toContain('may have succeeded')
})

it.each([
  ['the same error', bug],
  ['a permanent error', refuse],
  ['a timeout', () => Promise.reject(new Error('timed out'))],
  ['errors that displace the first ones', () => Promise.reject(new Error('long '.repeat(100)))],
])('the age survives a redrive that fails with %s', async (_, handle) => {
  const shop = await openFailed(bug, { handler: { maxAttempts: 8 } })
  await shop.run(HOUR)
  shop.skip(25 * HOUR)
  shop.handle = handle
  await redrive(shop.direct, ALL)
  await shop.run(25 * MINUTE)
  expect(await warningsOf(shop.direct)).toEqual(A_DAY_OLD)
})

it('the age survives a discard and a failed replay', async () => {
  const shop = await openFailed(bug)
  shop.skip(26 * HOUR)
  await discard(shop.direct, { ...ALL, ...WHY })
  shop.skip(MINUTE)
  await replayAll(shop, { withDiscarded: true })
  expect(await warningsOf(shop.direct)).toEqual(A_DAY_OLD)
})

it('counts from a run that was postponed, even if the only error is permanent', async () => {
  const shop = await openFailed(() => Promise.reject(retryLater()))
  shop.skip(26 * HOUR)
  shop.handle = refuse
  await shop.run(MINUTE)
  expect(await warningsOf(shop.direct)).toEqual(A_DAY_OLD)
})

it('warns at once if the handler has handled the event before', async () => {
  const shop = await openFailed(() => {})
  shop.skip(MINUTE)
  shop.handle = refuse
  await replayAll(shop)
  expect(await warningsOf(shop.direct)).toEqual([expect.stringContaining('In c/pay, 1 event was handled before.')])
})

it('does not warn if the only run threw permanentError, and does not count the time behind that dead letter', async () => {
  const shop = await openFailed(refuse, { handler: { maxAttempts: 1, onDeadLetter: 'hold' } })
  await shop.order(['b'], 'g')
  shop.skip(26 * HOUR)
  expect(await warningsOf(shop.direct)).toBeUndefined()
  shop.handle = ({ event }) => event.key === 'b' && bug()
  await redrive(shop.direct, ALL)
  await shop.run(MINUTE)
  expect(shop.runs).toContain('pay b')
  expect(await warningsOf(shop.direct)).toBeUndefined()
})

it('does not warn of an event without a handler, even after a failed redrive', async () => {
  const shop = await openFailed(bug, { handlers: [on('another.type', 'pay', bug)] })
  await shop.run(2 * HOUR)
  expect((await redrive(shop.direct, ALL)).done).toBe(1)
  await shop.run(2 * HOUR)
  shop.skip(26 * HOUR)
  expect(String(await warningsOf(shop.direct))).not.toContain('may have succeeded')
})

it("goes by the dead letter's age if it cannot read the ledger rows", async () => {
  const shop = await openFailed(bug, { handler: { maxAttempts: 1, onDeadLetter: 'hold' } })
  await shop.order(['parked'], 'g')
  shop.operator.once(nth(2, asks('BatchGetItem')), refused())
  expect(await warningsOf(shop.system)).toBeUndefined()
  shop.skip(26 * HOUR)
  shop.operator.once(nth(2, asks('BatchGetItem')), refused())
  expect(await warningsOf(shop.system)).toEqual([expect.stringContaining('1 event is at least 5 hours old')])
})

it("names a worker's handler, also without its ledger and after a failed redrive", async () => {
  const { write, start, handler, until, isDead, pass, system } = openWiredWorkers()
  const fail = async () => {
    const worker = start([handler('pay', bug, { maxAttempts: 1 })])
    await until(() => isDead('a'))
    await worker.stop()
  }
  await write({ data: 'a' })
  await fail()
  expect(await warningsOf(system)).toBeUndefined()
  await pass(26 * HOUR)
  await redrive(system, ALL)
  await fail()
  expect(await warningsOf(system)).toEqual([expect.stringMatching(/^In \w+\/pay, 1 event first failed 1 d 2 h ago/)])
  expect(await warningsOf({ ...system, ledgerTables: [] })).toEqual([expect.stringMatching(/\/pay, 1 event is at/)])
})
