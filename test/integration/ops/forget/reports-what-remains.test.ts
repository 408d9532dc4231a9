import { describe, expect, it } from 'vitest'
import { permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { forget, pause, redrive, resume } from '../../../../src/ops/index.ts'
import { awsError } from '../../../support/faults.ts'
import { deadAs } from '../../../support/operated.ts'
import { unorderedRow } from '../../../support/outbox-rows.ts'
import { asks, followedBy, refused } from '../../../support/wire.ts'
import { ANN, DAY, entriesRefused, HOUR, MINUTE, openWiredShop, type WiredShop } from '../../../support/wired-shop.ts'
import { openWiredWorkers } from '../../../support/wired-workers.ts'

const K = { source: 'shop', key: 'k' }
const G = { source: 'shop', group: 'g' }
const UNDELIVERED = { ...ANN, undelivered: true }
const places = async ({ system }: WiredShop) =>
  (await forget(system, K, UNDELIVERED)).remains?.map(({ where }) => where)
const daysUntil = ({ clock }: WiredShop, until = 0) => Math.round((until - clock.now()) / DAY)

async function withLetter(options?: Parameters<typeof openWiredShop>[0]) {
  const shop = openWiredShop(options)
  await shop.order(['k'], 'g')
  return shop
}

describe('`forget` says what it has not checked', () => {
  it('without a ledger', async () => {
    const { system } = await withLetter()
    expect((await forget({ ...system, consumers: [] }, K, ANN)).unchecked).toEqual([expect.stringContaining('ledger')])
  })

  it('without the outbox table', async () => {
    const { outboxTable: _, ...system } = (await withLetter()).system
    expect((await forget(system, K, ANN)).unchecked).toContainEqual(expect.stringContaining('outbox table'))
  })

  it('if it may not scan a ledger for the old events of a group', async () => {
    const shop = await withLetter({ consumers: ['c', 'd'] })
    shop.operator.always(asks('Scan', 'ledger-c'), refused('AccessDeniedException'))
    expect((await forget(shop.system, G, ANN)).unchecked).toEqual([expect.stringContaining('--scan')])
  })

  it('if a ledger has more than one page, unless it may scan all', async () => {
    const shop = await withLetter()
    shop.operator.always(asks('Scan', 'ledger-c'), (_, { input }) => shop.fake.execute('Scan', { ...input, Limit: 1 }))
    expect((await forget(shop.system, G, ANN)).unchecked).toEqual([expect.stringContaining('--scan')])
    expect(await forget(shop.system, G, { ...ANN, scanLedgers: true })).not.toHaveProperty('unchecked')
  })

  it('after an abort, and then changes nothing more', async () => {
    const shop = await withLetter()
    const stop = new AbortController()
    shop.operator.once(
      asks('Query', 'ledger-c'),
      followedBy(() => stop.abort()),
    )
    expect(await forget(shop.system, K, { ...ANN, signal: stop.signal })).toMatchObject({
      row: 'not-found',
      unchecked: [expect.stringContaining('aborted')],
    })
    expect(shop.inTables('secret')).toEqual(['outbox', 'ledger-c'])
  })

  it('if only `decode` can tell the id of a row', async () => {
    const shop = openWiredShop({ decode: (data) => ({ id: '1', source: 'csv', type: 'order.placed', data }) })
    shop.outboxRows.put(unorderedRow('k', { body: '1;secret' }) as never)
    await shop.run()
    expect((await forget(shop.system, K, ANN)).unchecked).toEqual([expect.stringContaining('`decode`')])
  })

  it('if the ledger of workers is not named, and deletes their error texts if it is', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k', data: 'k' })
    const worker = kit.start([kit.handler('h', () => Promise.reject(permanentError('secret')))])
    await kit.until(() => kit.isDead('k'))
    await worker.stop()
    const { ledgerTables: _, ...system } = kit.system
    expect((await forget(system, K, { ...ANN, dryRun: true })).unchecked).toContainEqual(
      expect.stringContaining('ledger of its workers'),
    )
    expect(await forget(kit.system, K, ANN)).toEqual({ row: 'forgotten', entries: 1, messages: 0 })
    expect(JSON.stringify([kit.rows.items(), kit.entries.items()])).not.toContain('secret')
  })
})

describe('`forget` refuses', () => {
  it('an event that waits for a worker', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k', data: 'k' })
    await expect(forget(kit.system, K, ANN)).rejects.toMatchObject({ code: 'INVALID_USE' })
    expect(kit.row('k')).toBeDefined()
  })

  it('to go on if the outbox row keeps changing', async () => {
    const shop = await withLetter()
    shop.operator.always(asks('UpdateItem', 'G#shop/g'), refused('ConditionalCheckFailedException'))
    await expect(forget(shop.system, K, ANN)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })

  it('to go on if a ledger row keeps changing', async () => {
    const shop = await withLetter()
    shop.operator.always(asks('TransactWriteItems', 'c/pay'), (_, { input }) => {
      const CancellationReasons = Object(input).TransactItems.map(() => ({ Code: 'ConditionalCheckFailed' }))
      return Promise.reject(awsError('TransactionCanceledException', { CancellationReasons }))
    })
    await expect(forget(shop.system, K, ANN)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })
})

describe('a copy is reported', () => {
  it('if SQS does not delete it', async () => {
    const shop = await withLetter()
    shop.skip(4 * DAY)
    shop.operator.once(asks('DeleteMessage'), entriesRefused)
    const { messages, remains = [] } = await forget(shop.system, K, ANN)
    expect([messages, remains]).toMatchObject([0, [{ where: 'dead-letter queue', name: 'c-dead.fifo' }]])
    expect(daysUntil(shop, remains[0]?.until)).toBe(10)
    expect(await forget(shop.system, K, ANN)).toEqual({ row: 'forgotten', entries: 1, messages: 1 })
  })

  it('while somebody else reads the dead-letter queue', async () => {
    const shop = await withLetter()
    shop.deadLetters.receive(1, MINUTE)
    expect(await places(shop)).toEqual(['dead-letter queue'])
    shop.skip(MINUTE)
    expect([await places(shop), shop.search('secret')]).toEqual([undefined, []])
  })
})

describe('a message is reported until the consumer has dropped it', () => {
  const isDropped = async (shop: WiredShop, ms: number): Promise<void> => {
    expect(await places(shop)).toEqual(['queue'])
    expect(await places(shop)).toEqual(['queue'])
    await shop.run(ms)
    // Until then, a count of 0 may be out of date.
    shop.skip(2 * MINUTE)
    expect([await places(shop), shop.search('secret')]).toEqual([undefined, []])
  }

  it('that waits for its retry', async () => isDropped(await withLetter({ handler: { maxAttempts: 8 } }), MINUTE))

  it('that was redriven', async () => {
    const shop = await withLetter()
    await redrive(shop.system, { ...ANN, select: { all: true } })
    await isDropped(shop, MINUTE)
  })

  it('whose process has crashed', async () => {
    const shop = openWiredShop()
    shop.handle = shop.crash
    await shop.order(['k'])
    await isDropped(shop, 2 * MINUTE)
  })

  it('that waits for hours', async () => {
    const shop = openWiredShop()
    shop.handle = () => Promise.reject(retryLater({ seconds: 4 * 3600 }))
    await shop.order(['k'])
    expect(await places(shop)).toEqual(['queue'])
    await shop.run(3 * HOUR)
    await isDropped(shop, 2 * HOUR)
  })

  it('that stands in a backlog long after its time', async () => {
    const shop = await withLetter({ handler: { maxAttempts: 8 } })
    expect(await places(shop)).toEqual(['queue'])
    shop.skip(DAY)
    await isDropped(shop, MINUTE)
  })

  it('in a queue that cannot be read', async () => {
    const shop = openWiredShop()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.operator.always(asks('GetQueueAttributes', '/c.fifo'), refused('AccessDenied'))
    const { remains = [] } = await forget(shop.system, K, ANN)
    expect([remains, daysUntil(shop, remains[0]?.until)]).toMatchObject([[{ where: 'queue' }], 14])
  })

  it('in the queue of the one consumer that has not got it', async () => {
    const shop = openWiredShop({ consumers: ['c', 'd'] })
    shop.fix()
    shop.queue.setOutage(true)
    await shop.order(['k'])
    expect((await forget(shop.system, K, ANN)).remains).toMatchObject([{ where: 'queue', name: 'c.fifo' }])
  })

  it('of a dead row that one destination has accepted', async () => {
    const shop = openWiredShop()
    shop.outboxRows.put(deadAs(unorderedRow('k', { accepted: ['c'] }), 'refused') as never)
    shop.send('the message')
    expect(await places(shop)).toEqual(['queue'])
  })
})

describe('a busy queue is not reported', () => {
  it('for an event that was handled or has died, also long after a pause', async () => {
    for (const isHandled of [true, false]) {
      const shop = openWiredShop()
      await pause(shop.system, { ...ANN, name: 'c/other' })
      await resume(shop.system, { name: 'c/other' })
      if (isHandled) shop.fix()
      await shop.order(['k'])
      shop.skip(2 * HOUR)
      shop.send('another message')
      expect(await places(shop)).toBeUndefined()
    }
  })

  it('for an event that was never sent, or is older than the retention', async () => {
    const shop = openWiredShop({ retentionSeconds: 3600 })
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.queue.purge()
    shop.skip(2 * HOUR)
    await shop.write({ key: 'timer', deliverAt: new Date(shop.clock.now() + DAY) })
    shop.send('another message')
    expect(await places(shop)).toBeUndefined()
    expect(await forget(shop.system, { source: 'shop', key: 'timer' }, UNDELIVERED)).not.toHaveProperty('remains')
  })
})
