import { describe, expect, it } from 'vitest'
import { retryLater } from '../../../../src/consumer/index.ts'
import { type ForgetReport, forget } from '../../../../src/ops/index.ts'
import { HOUR } from '../../../support/durations.ts'
import {
  asks,
  atEachRequest,
  followedBy,
  precededBy,
  readsIndex,
  refused,
  unanswered,
} from '../../../support/faults/wire.ts'
import { ANN, contains, fail, openWiredShop, type Run, type WiredShop } from '../../../support/setups/wired-shop.ts'

const K = { source: 'shop', key: 'k' }
const UNDELIVERED = { ...ANN, undelivered: true }
const isComplete = (report?: ForgetReport) => report !== undefined && !report.remains && !report.unchecked

/** The event `k` is in the queue, and its handler is going to fail. */
const queued = (options?: Parameters<typeof openWiredShop>[0]) => async () => {
  const shop = openWiredShop(options)
  await shop.write({ key: 'k', group: 'g' })
  await shop.relayPending()
  return shop
}

describe.each([
  ['whose handler will fail', {}],
  ['whose failure will block its group', { handler: { onDeadLetter: 'hold' } }],
  ['that will fail in two consumers', { consumers: ['c', 'd'] }],
] as const)('`forget` of a queued event %s', (_, options) => {
  it('erases the data or reports what remains if the event is delivered concurrently', () =>
    atEachRequest(
      queued(options),
      (shop) => shop.operator,
      (shop) => forget(shop.system, K, ANN),
      async (shop, match, where) => {
        shop.operator.once(match, precededBy(shop.deliver))
        const report = await forget(shop.system, K, ANN)
        expect(shop.inTables('secret'), where).toEqual([])
        if (!isComplete(report)) expect(isComplete(await forget(shop.system, K, ANN)), where).toBe(true)
        expect(shop.search('secret'), where).toEqual([])
      },
      readsIndex,
    ))

  it('leaves no data when rerun after a failed AWS request', () =>
    atEachRequest(
      queued(options),
      (shop) => shop.operator,
      (shop) => forget(shop.system, K, ANN),
      async (shop, match, where) => {
        shop.operator.once(match, refused())
        await forget(shop.system, K, ANN).catch(() => forget(shop.system, K, ANN))
        await shop.run(HOUR)
        expect(shop.search('secret'), where).toEqual([])
      },
      readsIndex,
    ))

  it("leaves no data in the tables when run during the consumer's invocation", () =>
    atEachRequest(
      queued(options),
      (shop) => shop.consumer,
      (shop) => shop.deliver(),
      async (shop, match, where) => {
        shop.consumer.once(
          match,
          precededBy(() => forget(shop.system, K, UNDELIVERED)),
        )
        await shop.run(HOUR)
        expect(shop.inTables('secret'), where).toEqual([])
        expect(isComplete(await forget(shop.system, K, ANN)), where).toBe(true)
        expect(shop.search('secret'), where).toEqual([])
      },
    ))
})

describe('a consumer that receives an erased event', () => {
  const wait = ({ event }: Run) => Promise.reject(retryLater({ reason: `for ${event.data}`, all: true }))
  const watch = (shop: WiredShop): unknown[] => {
    const written: unknown[] = []
    shop.rows.onChange(() => contains(shop.rows.items(), 'secret') && written.push(shop.rows.items()))
    return written
  }

  it.each([
    ['fails', fail, 8],
    ['fails for the last time', fail, 1],
    ['throws `retryLater()`', wait, 8],
  ])('and cannot look up the erasure stores no error message when the handler %s', async (_, act, maxAttempts) => {
    const shop = await queued({ handler: { maxAttempts } })()
    await forget(shop.system, K, ANN)
    const written = watch(shop)
    const end = shop.consumer.always(
      (request) => shop.runs.length > 0 && asks('BatchGetItem', '! forgotten')(request),
      refused(),
    )
    shop.handle = act
    await shop.deliver()
    end()
    await shop.run(HOUR)
    expect(shop.runs.length).toBeGreaterThan(1)
    expect(written).toEqual([])
    expect(shop.deadLetters.depth().visible).toBe(0)
  })

  it('stores no error message even if the erasure happens just after the consumer checked for one', async () => {
    const shop = await queued({ handler: { maxAttempts: 8 } })()
    const written = watch(shop)
    shop.consumer.once(
      (request) => shop.runs.length > 0 && asks('BatchGetItem', '! forgotten')(request),
      followedBy(() => forget(shop.system, K, UNDELIVERED)),
    )
    await shop.run(HOUR)
    expect(written).toEqual([])
    expect(shop.runs).toEqual(['pay k'])
  })

  it.each([
    ['fails', refused()],
    ['loses its response', unanswered],
  ])('writes no event data to the ledger or the DLQ when an AWS request %s', (_, fault) =>
    atEachRequest(
      async () => {
        const shop = await queued({ handler: { maxAttempts: 2 } })()
        await forget(shop.system, K, ANN)
        return shop
      },
      (shop) => shop.consumer,
      (shop) => shop.run(HOUR),
      async (shop, match, where) => {
        const written = watch(shop)
        shop.consumer.once(match, fault)
        await shop.run(2 * HOUR)
        expect(written, where).toEqual([])
        expect(shop.search('secret'), where).toEqual([])
      },
    ),
  )

  it.each([
    ['ledger writes are denied', true],
    ['ledger writes are denied and a ledger read fails', false],
  ])('keeps the event out of the DLQ even if %s', async (_, canRead) => {
    const shop = await queued()()
    await forget(shop.system, K, ANN)
    let reads = -1
    const allow = shop.consumer.always(asks('TransactWriteItems', 'ledger-c'), (send, request) => {
      reads = 0
      return refused('AccessDeniedException')(send, request)
    })
    if (!canRead) shop.consumer.once((request) => asks('BatchGetItem')(request) && reads === 0, refused())
    await shop.run(HOUR)
    expect(shop.deadLetters.depth().visible).toBe(0)
    allow()
    await shop.run(HOUR)
    expect(shop.search('secret')).toEqual([])
  })
})
