import { describe, expect, it } from 'vitest'
import { permanentError, retryLater } from '../../../../src/consumer/index.ts'
import { WHAT_STAYS } from '../../../../src/ops/forget/what-stays.ts'
import { forget, pause, redrive, resume } from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { awsError } from '../../../support/faults/faults.ts'
import { asks, followedBy, refused } from '../../../support/faults/wire.ts'
import { unorderedRow } from '../../../support/outbox-rows.ts'
import { deadAs } from '../../../support/setups/tables-and-queues.ts'
import { ANN, entriesRefused, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'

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

describe('`forget` warns that its search was incomplete', () => {
  it('if no ledger table is configured', async () => {
    const { system } = await withLetter()
    expect((await forget({ ...system, consumers: [] }, K, ANN)).unchecked).toEqual([expect.stringContaining('ledger')])
  })

  it('if no outbox table is configured', async () => {
    const { outboxTable: _, ...system } = (await withLetter()).system
    expect((await forget(system, K, ANN)).unchecked).toContainEqual(expect.stringContaining('outbox table'))
  })

  it("if IAM denies the ledger scan that finds a group's older events", async () => {
    const shop = await withLetter({ consumers: ['c', 'd'] })
    shop.operator.always(asks('Scan', 'ledger-c'), refused('AccessDeniedException'))
    await expect(forget(shop.system, G, ANN)).rejects.toThrow('Missing permission: dynamodb:Scan')
  })

  it('if a full ledger scan is needed but `scanLedgers` is not set', async () => {
    const shop = await withLetter()
    shop.operator.always(asks('Scan', 'ledger-c'), (_, { input }) => shop.fake.execute('Scan', { ...input, Limit: 1 }))
    expect((await forget(shop.system, G, ANN)).unchecked).toEqual([expect.stringContaining('--scan')])
    expect(await forget(shop.system, G, { ...ANN, scanLedgers: true })).not.toHaveProperty('unchecked')
  })

  it('if the call is aborted', async () => {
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

  it('if an outbox row has a custom format that needs the `decode` function', async () => {
    const shop = openWiredShop({ decode: (data) => ({ id: '1', source: 'csv', type: 'order.placed', data }) })
    shop.outboxRows.put(unorderedRow('k', { body: '1;secret' }) as never)
    await shop.run()
    expect((await forget(shop.system, K, ANN)).unchecked).toEqual([expect.stringContaining('`decode`')])
  })

  it("if the ledger table of the event's polling worker is not configured", async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k', data: 'k' })
    const worker = kit.start([kit.handler('h', () => Promise.reject(permanentError('secret')))])
    await kit.until(() => kit.isDead('k'))
    await worker.stop()
    const { ledgerTables: _, ...system } = kit.system
    expect((await forget(system, K, { ...ANN, dryRun: true })).unchecked).toContainEqual(
      expect.stringContaining('ledger of its workers'),
    )
    expect(await forget(kit.system, K, ANN)).toEqual({ row: 'forgotten', entries: 1, messages: 0, notes: [WHAT_STAYS] })
    expect(JSON.stringify([kit.rows.items(), kit.entries.items()])).not.toContain('secret')
  })
})

describe('`forget` throws', () => {
  it('if a polling worker has not handled the event yet', async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'k', data: 'k' })
    await expect(forget(kit.system, K, ANN)).rejects.toMatchObject({ code: 'INVALID_USE' })
    expect(kit.row('k')).toBeDefined()
  })

  it('if the conditional write to the outbox row keeps failing', async () => {
    const shop = await withLetter()
    shop.operator.always(asks('UpdateItem', 'G#shop/g'), refused('ConditionalCheckFailedException'))
    await expect(forget(shop.system, K, ANN)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })

  it('if the conditional write to a ledger row keeps failing', async () => {
    const shop = await withLetter()
    shop.operator.always(asks('TransactWriteItems', 'c/pay'), (_, { input }) => {
      const CancellationReasons = Object(input).TransactItems.map(() => ({ Code: 'ConditionalCheckFailed' }))
      return Promise.reject(awsError('TransactionCanceledException', { CancellationReasons }))
    })
    await expect(forget(shop.system, K, ANN)).rejects.toMatchObject({ code: 'UNAVAILABLE' })
  })
})

describe('`forget` reports that data remains in the DLQ', () => {
  it('if deleting the message fails', async () => {
    const shop = await withLetter()
    shop.skip(4 * DAY)
    shop.operator.once(asks('DeleteMessage'), entriesRefused)
    const { messages, remains = [] } = await forget(shop.system, K, ANN)
    expect(messages).toEqual(0)
    expect(remains).toMatchObject([{ where: 'dead-letter queue', name: 'c-dead.fifo' }])
    expect(daysUntil(shop, remains[0]?.until)).toBe(10)
    expect(await forget(shop.system, K, ANN)).toEqual({
      row: 'forgotten',
      entries: 1,
      messages: 1,
      notes: [WHAT_STAYS],
    })
  })

  it('while another SQS client has the message in flight', async () => {
    const shop = await withLetter()
    shop.deadLetters.receive(1, MINUTE)
    expect(await places(shop)).toEqual(['dead-letter queue'])
    shop.skip(MINUTE)
    expect(await places(shop)).toEqual(undefined)
    expect(shop.search('secret')).toEqual([])
  })
})

describe('`forget` reports data remaining in the queue', () => {
  const isDropped = async (shop: WiredShop, ms: number): Promise<void> => {
    expect(await places(shop)).toEqual(['queue'])
    expect(await places(shop)).toEqual(['queue'])
    await shop.run(ms)
    // For two minutes, `forget` does not trust a message count of 0, because SQS counts can be stale.
    shop.skip(2 * MINUTE)
    expect(await places(shop)).toEqual(undefined)
    expect(shop.search('secret')).toEqual([])
  }

  it('while the message is waiting for a retry', async () =>
    isDropped(await withLetter({ handler: { maxAttempts: 8 } }), MINUTE))

  it('until the consumer has received the message of a redriven dead letter', async () => {
    const shop = await withLetter()
    await redrive(shop.system, { ...ANN, select: { all: true } })
    await isDropped(shop, MINUTE)
  })

  it('until SQS has redelivered the message after a handler crash', async () => {
    const shop = openWiredShop()
    shop.handle = shop.crash
    await shop.order(['k'])
    await isDropped(shop, 2 * MINUTE)
  })

  it('while `retryLater` postpones the message for hours', async () => {
    const shop = openWiredShop()
    shop.handle = () => Promise.reject(retryLater({ seconds: 4 * 3600 }))
    await shop.order(['k'])
    expect(await places(shop)).toEqual(['queue'])
    await shop.run(3 * HOUR)
    await isDropped(shop, 2 * HOUR)
  })

  it("even if the message's retry is a day overdue", async () => {
    const shop = await withLetter({ handler: { maxAttempts: 8 } })
    expect(await places(shop)).toEqual(['queue'])
    shop.skip(DAY)
    await isDropped(shop, MINUTE)
  })

  it('for up to 14 days if GetQueueAttributes fails', async () => {
    const shop = openWiredShop()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    shop.operator.always(asks('GetQueueAttributes', '/c.fifo'), refused())
    const { remains = [] } = await forget(shop.system, K, ANN)
    expect(remains).toMatchObject([{ where: 'queue' }])
    expect(daysUntil(shop, remains[0]?.until)).toEqual(14)
  })

  it('only for the consumer that has not received the event yet', async () => {
    const shop = openWiredShop({ consumers: ['c', 'd'] })
    shop.fix()
    shop.queue.setOutage(true)
    await shop.order(['k'])
    expect((await forget(shop.system, K, ANN)).remains).toMatchObject([{ where: 'queue', name: 'c.fifo' }])
  })

  it('if the relay reached this queue but failed on another destination', async () => {
    const shop = openWiredShop()
    shop.outboxRows.put(deadAs(unorderedRow('k', { accepted: ['c'] }), 'refused') as never)
    shop.send('the message')
    expect(await places(shop)).toEqual(['queue'])
  })
})

describe('`forget` ignores other messages in the queue and reports no remaining data', () => {
  it('if the erased event was already handled or dead-lettered', async () => {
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

  it("if the erased event was never sent or is older than the queue's retention period", async () => {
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
