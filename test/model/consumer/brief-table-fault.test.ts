import { describe, expect, it } from 'vitest'
import { processOnce } from '../../../src/handler/process-once.ts'
import { createOutbox } from '../../../src/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { awsError, networkError } from '../../support/faults/faults.ts'
import { asks, createWire, refused, unanswered } from '../../support/faults/wire.ts'
import { createTraffic } from '../../support/setups/traffic.ts'
import { openWiredShop, type Run, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'
import { seeds } from '../runs.ts'

const SEEDS = seeds(5)

const connectionError = (code: string): Error => Object.assign(new Error(code), { code })

describe.each([
  ['without a group', {}],
  ['in a group', { group: 'g' }],
  ['with a named timer', { timer: 't', deliverAt: new Date(0) }],
])('transact, for an event %s,', (_, more) => {
  it.each([
    ['errors 500', awsError('InternalServerError')],
    ['throttling', awsError('ThrottlingException')],
    ['reset connections', connectionError('ECONNRESET')],
    ['refused connections', connectionError('ECONNREFUSED')],
  ])('survives %s for half a second', async (_, error) => {
    for (const seed of SEEDS) {
      const { clock, skip, wire, write } = openProducer(seed)
      const begin = clock.now() + 1000
      const isDown = (): boolean => clock.now() >= begin && clock.now() < begin + 500
      wire.always(isDown, () => Promise.reject(error))
      for (let n = 0; n < 20; n += 1) {
        expect(await write(more)).toMatchObject({ events: [{ inserted: true }] })
        skip(50 + 100 * clock.random())
      }
    }
  })
})

it.each([
  ['InternalServerError', 'UNAVAILABLE', 4],
  ['ThrottlingException', 'TRANSACTION_BUSY', 4],
  ['AccessDeniedException', 'UNAVAILABLE', 1],
])("if %s lasts, transact throws %s after %d reads of a group's sequence", async (name, code, reads) => {
  const { wire, write } = openProducer()
  wire.always(asks('Query'), refused(name))
  await expect(write({ group: 'g' })).rejects.toMatchObject({ code })
  expect(wire.requests.filter(asks('Query'))).toHaveLength(reads)
  expect(wire.requests.filter(asks('TransactWrite'))).toEqual([])
})

function openProducer(seed = 1) {
  const { clock, skip, direct } = openWiredShop({ seed })
  const wire = createWire()
  const outbox = createOutbox({ client: wire.tap(direct.dynamo), tableName: direct.outboxTable, clock })
  const write = (more: object) => outbox.transact({ events: [{ source: 'shop', type: 'placed', data: 1, ...more }] })
  return { clock, skip, wire, write }
}

/**
 * Plays a busy group before, during and after a fault, which `start` begins. Returns the seconds from the fault's start
 * until the group has caught up, for the worst seed.
 */
async function catchUpSeconds(
  seconds: number,
  start: (shop: WiredShop, end: number) => unknown,
  handle?: (shop: WiredShop, run: Run) => unknown,
): Promise<number> {
  let worst = 0
  for (const seed of SEEDS) {
    const shop = openWiredShop({ seed })
    const traffic = createTraffic(shop, (run) => handle?.(shop, run))
    const gapMs = Math.max(1000, seconds * 200)
    await traffic.writeUntil(shop.clock.now() + 3000, gapMs, ['g'])
    const begin = shop.clock.now()
    start(shop, begin + seconds * 1000)
    await traffic.writeUntil(begin + (2 * seconds + 10) * 1000, gapMs, ['g'])
    await shop.run(5 * MINUTE)
    worst = Math.max(worst, ...traffic.lateEvents().map(({ handledAt }) => (handledAt - begin) / 1000))
  }
  return worst
}

describe('a claim without a clear response', () => {
  const writes = asks('BatchExecuteStatement')
  /** The default client gives up after two requests of two seconds each. */
  const TIMEOUT_MS = 4000

  async function openAfterOneEvent() {
    const shop = openWiredShop()
    shop.fix()
    await shop.order([1], 'g')
    return shop
  }

  it.each([
    ['answers late', networkError()],
    ['answers with a 500', awsError('InternalServerError')],
    ['loses its connections', connectionError('ECONNRESET')],
  ])('delays its group only briefly if the ledger applies writes, but %s for 5 seconds', async (_, error) => {
    const start = (shop: WiredShop, end: number) =>
      shop.consumer.always(writes, async (send) => {
        const response = await send()
        const lateMs = Math.max(0, end - shop.clock.now())
        shop.skip(Math.min(lateMs, TIMEOUT_MS))
        if (lateMs > TIMEOUT_MS) throw error
        return response
      })
    expect(await catchUpSeconds(5, start)).toBeLessThanOrEqual(11)
  })

  it('delays its group only briefly if it is an early claim', async () => {
    const shop = await openAfterOneEvent()
    const [, id] = [await shop.write({ key: '2', group: 'g' }), await shop.write({ key: '3', group: 'g' })]
    for (const _ of ['claim', 'renewal']) shop.consumer.once(asks('BatchExecuteStatement', id), unanswered)
    await shop.run(11_000)
    expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('delays the group of a worker only briefly', async () => {
    const { write, wire, start, handler, pass, runs } = openWiredWorkers()
    await write({ data: 'a', group: 'g' }, { data: 'b', group: 'g' })
    wire.once(asks('BatchExecuteStatement', 'INSERT'), unanswered)
    const worker = start([handler('pay')])
    await pass(11_000)
    expect(runs).toEqual(['pay a', 'pay b'])
    await worker.stop()
  })

  function openProcessOnce() {
    const world = openWiredWorkers()
    const { ledger, clock, logger } = world.wired()
    const options = { consumer: 'c', handler: 'pay', eventId: 'e', maxAttempts: 2, leaseSeconds: 900, clock, logger }
    return { ...world, once: (fn: () => unknown) => processOnce(ledger, options, fn) }
  }

  it('does not free the claim of a handler that is running', async () => {
    const { once, wire } = openProcessOnce()
    const [started, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const running = once(() => {
      started.resolve()
      return finished.promise
    })
    await started.promise
    wire.once(writes, unanswered)
    for (const _ of ['unanswered', 'answered']) expect(await once(() => {})).toMatchObject({ status: 'later' })
    finished.resolve()
    expect(await running).toMatchObject({ status: 'handled' })
  })

  it('neither adds nor forgets an attempt', async () => {
    const { once, wire, clock } = openProcessOnce()
    const decline = () => Promise.reject(new Error('declined'))
    await once(decline)
    await clock.advance(MINUTE)
    wire.once(asks('BatchExecuteStatement', 'UPDATE'), unanswered)
    expect(await once(decline)).toEqual({ status: 'later', due: clock.now() + 5000 })
    expect(await once(decline)).toMatchObject({ status: 'exhausted', attempts: 2 })
  })

  it.each([
    ['gets only one try to release it', networkError(), 2],
    ['is not released if it was throttled', awsError('ThrottlingException'), 1],
    ['is not released if it was denied', awsError('AccessDeniedException'), 1],
  ])('%s', async (_, error, requests) => {
    const shop = await openAfterOneEvent()
    shop.consumer.requests.length = 0
    shop.consumer.always(writes, () => Promise.reject(error))
    await shop.order([2], 'g')
    expect(shop.consumer.requests.filter(writes)).toHaveLength(requests)
  })

  it('is not released if the invocation has no time left', async () => {
    const shop = await openAfterOneEvent()
    shop.consumer.requests.length = 0
    shop.consumer.once(writes, async () => {
      shop.skip(MINUTE - 3000)
      throw networkError()
    })
    await shop.order([2], 'g')
    expect(shop.consumer.requests.filter(writes)).toHaveLength(1)
  })

  it('expires with its lease, and uses up no attempt, if it arrives after its release', async () => {
    const shop = await openAfterOneEvent()
    const delayed: (() => Promise<unknown>)[] = []
    shop.consumer.once(writes, async (send) => {
      delayed.push(send)
      throw networkError()
    })
    await shop.order([2, 3], 'g')
    await delayed[0]?.()
    await shop.run(MINUTE / 2)
    expect(shop.runs).toEqual(['pay 1'])
    await shop.run(MINUTE)
    expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })
})

describe.each([
  ['the ledger', 'Batch'],
  ['a commit', 'TransactWrite'],
])('if %s fails, its group continues within 2T + 5 seconds', (_, action) => {
  describe.each(['InternalServerError', 'ThrottlingException'])('after %s', (name) => {
    it.each([0.5, 5, 25, 60])('for %d seconds', async (seconds) => {
      const start = ({ consumer, clock }: WiredShop, end: number) =>
        consumer.always((request) => clock.now() < end && asks(action)(request), refused(name))
      const commit = ({ ledgerTable }: WiredShop, { event, ctx }: Run) =>
        ctx.commit([{ Put: { TableName: ledgerTable, Item: { pk: { S: 'own' }, sk: { S: event.id } } } }])
      expect(await catchUpSeconds(seconds, start, commit)).toBeLessThanOrEqual(2 * seconds + 5)
    })
  })
})
