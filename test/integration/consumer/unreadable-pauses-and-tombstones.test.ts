import { describe, expect, it } from 'vitest'
import { createLedger, on, processOnce, retryLater } from '../../../src/consumer/index.ts'
import { forget, listRetries, pause } from '../../../src/ops/index.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { createClaimer } from '../../../src/worker/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, followedBy, refused } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

const PAUSES = asks('BatchGetItem', '"pause"')
const TOMBSTONE: typeof PAUSES = (request) =>
  asks('BatchGetItem', '! forgotten')(request) && !request.text.includes('! hold')
const DENIED = refused('AccessDeniedException')
const KEYS = Array.from({ length: 20 }, (_, n) => n)

const attempts = ({ rows }: WiredShop) => rows.items().flatMap((row) => row['attempts']?.N ?? [])

describe('when the check for paused handlers fails,', () => {
  it.each([
    ['one failed check', 'once'],
    ['repeated failed checks', 'always'],
  ] as const)('a newly started process does not run a paused handler after %s', async (_, howOften) => {
    const shop = openWiredShop()
    shop.fix()
    await pause(shop.direct, { ...ANN, name: 'c/pay' })
    shop.consumer[howOften](PAUSES, refused())
    await shop.order(KEYS)
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
    expect(await shop.listed()).toEqual([])
  })

  it('events stay in the queue until the ledger recovers', async () => {
    const shop = openWiredShop()
    shop.fix()
    const end = shop.consumer.always(PAUSES, refused())
    await shop.order([1])
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
    expect(attempts(shop)).toEqual([])
    expect(shop.logs.at(-1)).toMatchObject({ message: 'ledger unavailable', reason: 'InternalServerError' })
    end()
    await shop.run(10 * MINUTE)
    expect(shop.done).toEqual(['pay 1'])
  })

  it('the consumer uses the cached pause state for up to 30 seconds', async () => {
    const shop = openWiredShop()
    shop.fix()
    await shop.order([1])
    shop.consumer.always(PAUSES, refused())
    shop.skip(30_000)
    await shop.order([2])
    shop.skip(1)
    await shop.order([3])
    expect(shop.runs).toEqual(['pay 1', 'pay 2'])
  })

  it('`processOnce` postpones the event without using up an attempt', async () => {
    const shop = openWiredShop()
    const { clock } = shop
    const ledger = createLedger({ client: shop.consumer.tap(shop.direct.dynamo), tableName: 'ledger-c', clock })
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const once = () =>
      processOnce(ledger, { consumer: 'c', handler: 'h', eventId: 'e', clock, logger }, (ctx) => ctx.attempt)
    shop.consumer.once(PAUSES, refused())
    expect(await once()).toMatchObject({ status: 'later' })
    expect(await once()).toEqual({ status: 'handled', result: 1 })
  })

  it('`createClaimer().claim` returns no events', async () => {
    const shop = openWiredShop()
    const { clock, direct } = shop
    await createOutbox({ client: direct.dynamo, tableName: direct.outboxTable, clock, delivery: 'worker' }).transact({
      events: [{ source: 'shop', type: 'export', data: 1 }],
    })
    const client = shop.consumer.tap(direct.dynamo)
    const { claim } = createClaimer({
      ...{ client, clock, tableName: direct.outboxTable, source: 'shop', consumer: 'c', handler: 'h' },
      ledger: createLedger({ client, tableName: 'ledger-c', clock }),
      logger: { info: () => {}, warn: () => {}, error: () => {} },
    })
    shop.consumer.once(PAUSES, refused())
    expect([(await claim()).length, (await claim()).length]).toEqual([0, 1])
  })
})

it('a handler does not run if it is paused during a slow request to claim the event in the ledger', async () => {
  const shop = openWiredShop()
  shop.consumer.once(
    asks('BatchExecuteStatement', 'INSERT'),
    followedBy(async () => {
      await pause(shop.direct, { ...ANN, name: 'c' })
      shop.skip(31_000)
    }),
  )
  await shop.order([1])
  expect(shop.runs).toEqual([])
})

describe('when the check for events erased by `forget` fails,', () => {
  /**
   * Leaves event `k` in the queue for a minute. For an event of that age, the consumer checks for a `forget` tombstone
   * before it runs the handler.
   */
  const waited = async (options?: Parameters<typeof openWiredShop>[0]) => {
    const shop = openWiredShop(options)
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.skip(MINUTE)
    return shop
  }

  it('an erased event still does not reach its handler', async () => {
    const shop = await waited()
    await forget(shop.direct, { source: 'shop', key: 'k' }, { ...ANN, undelivered: true })
    shop.consumer.once(TOMBSTONE, refused())
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
    expect(shop.search('secret')).toEqual([])
  })

  it('the event is postponed without using up an attempt', async () => {
    const shop = await waited()
    shop.fix()
    const end = shop.consumer.always(TOMBSTONE, refused())
    await shop.run(HOUR)
    expect(shop.runs).toEqual([])
    expect(attempts(shop)).toEqual(['0'])
    expect(JSON.stringify(await listRetries(shop.direct))).toContain('waits because of InternalServerError')
    end()
    await shop.run(10 * MINUTE)
    expect(shop.done).toEqual(['pay k'])
  })

  it("the handler's error message is not stored, because it could contain erased data", async () => {
    const shop = openWiredShop()
    shop.consumer.always(TOMBSTONE, refused())
    await shop.order(['k'])
    expect(shop.runs).toEqual(['pay k'])
    expect(attempts(shop)).toEqual(['0'])
    expect(shop.inTables('refused')).toEqual([])
    expect(JSON.stringify(await listRetries(shop.direct))).toContain('waits because of InternalServerError')
  })

  it('a `retryLater` reason is not stored, because it could contain erased data', async () => {
    const shop = openWiredShop()
    shop.handle = () => Promise.reject(retryLater({ seconds: 600, reason: 'of Zoë' }))
    shop.consumer.always(TOMBSTONE, refused())
    await shop.order(['k'])
    expect(shop.inTables('of Zoë')).toEqual([])
    expect(shop.queue.nextVisibleAt(shop.clock.now())).toBeGreaterThanOrEqual(shop.clock.now() + 590_000)
  })
})

it.each([
  ['paused handlers', PAUSES],
  ['erased events', TOMBSTONE],
])(
  'an event is dead-lettered before SQS deletes it, even if the ledger check for %s keeps failing',
  async (_, reads) => {
    const shop = openWiredShop()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.skip(13 * DAY)
    shop.consumer.always(reads, refused())
    await shop.run(DAY)
    expect(shop.runs).toEqual([])
    expect(await shop.listed()).toEqual(['k dead'])
  },
)

describe('when IAM denies storing a dead letter in the ledger,', () => {
  const STORE = asks('TransactWriteItems')

  it('an erased event is not copied to the DLQ, and ends once the write is allowed', async () => {
    const shop = openWiredShop()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    await forget(shop.direct, { source: 'shop', key: 'k' }, ANN)
    const allow = shop.consumer.always(STORE, DENIED)

    await shop.run(MINUTE)
    expect(shop.deadLetters.depth().visible).toBe(0)
    expect(shop.queue.depth().invisible).toBe(1)

    allow()
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay k'])
    expect(shop.search('secret')).toEqual([])
  })
})

it('the consumer reads the pause state only for handlers that the current batch needs', async () => {
  const ran: string[] = []
  const handlers = KEYS.map((n) => on(`type${n}`, `h${n}`, ({ type }) => void ran.push(type)))
  const shop = openWiredShop({ handlers })
  await shop.write({ type: 'type1' })
  await shop.run()
  await pause(shop.direct, { ...ANN, name: 'c/h2' })
  await shop.write({ type: 'type2' })
  await shop.run()
  const reads = shop.consumer.requests.filter(PAUSES).map(({ text }) => text.match(/(?<="! )c[^"]*/g))
  expect(reads).toEqual([['c/h1', 'c'], ['c/h2']])
  expect(ran).toEqual(['type1'])
})
