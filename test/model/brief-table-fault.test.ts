import { describe, expect, it } from 'vitest'
import { createOutbox } from '../../src/index.ts'
import { awsError, networkError } from '../support/faults.ts'
import { asks, createWire, refused } from '../support/wire.ts'
import { MINUTE, openWiredShop } from '../support/wired-shop.ts'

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
    const { clock, skip, wire, write } = openProducer()
    const begin = clock.now() + 1000
    const isDown = (): boolean => clock.now() >= begin && clock.now() < begin + 500
    wire.always(isDown, () => Promise.reject(error))
    for (let n = 0; n < 20; n += 1) {
      expect(await write(more)).toMatchObject({ events: [{ inserted: true }] })
      skip(100)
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

function openProducer() {
  const { clock, skip, direct } = openWiredShop()
  const wire = createWire()
  const outbox = createOutbox({ client: wire.tap(direct.dynamo), tableName: direct.outboxTable, clock })
  const write = (more: object) => outbox.transact({ events: [{ source: 'shop', type: 'placed', data: 1, ...more }] })
  return { clock, skip, wire, write }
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
    const shop = await openAfterOneEvent()
    const begin = shop.clock.now()
    shop.consumer.always(writes, async (send) => {
      const response = await send()
      const lateMs = Math.max(0, begin + 5000 - shop.clock.now())
      shop.skip(Math.min(lateMs, TIMEOUT_MS))
      if (lateMs > TIMEOUT_MS) throw error
      return response
    })
    await shop.order([2, 3], 'g')
    await shop.order([4], 'g')
    await shop.run(begin + 11_000 - shop.clock.now())
    expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 4'])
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
      const shop = openWiredShop()
      let committedAt = 0
      shop.handle = async ({ event, ctx }) => {
        await ctx.commit([{ Put: { TableName: shop.ledgerTable, Item: { pk: { S: 'own' }, sk: { S: event.id } } } }])
        committedAt = shop.clock.now()
      }
      await shop.order([1], 'g')
      const begin = shop.clock.now()
      const isDown = (): boolean => shop.clock.now() < begin + seconds * 1000
      shop.consumer.always((request) => isDown() && asks(action)(request), refused(name))
      await shop.order([2, 3], 'g')
      await shop.run(5 * MINUTE)
      expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
      expect((committedAt - begin) / 1000).toBeLessThanOrEqual(2 * seconds + 5)
    })
  })
})
