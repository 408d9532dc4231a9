import { describe, expect, it } from 'vitest'
import { forget, listDeadLetters, redrive, replay } from '../../../../src/ops/index.ts'
import { asks, followedBy, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, type WiredShop } from '../../../support/setups/wired-shop.ts'

const K = { source: 'shop', key: 'k' }
const UNDELIVERED = { ...ANN, undelivered: true }
const TOMBSTONE = '! forgotten'

describe('an event erased with `forget --undelivered`', () => {
  it('does not run even if SQS redelivers it right after the erasure', async () => {
    const shop = openWiredShop()
    shop.fix()
    await shop.write({ key: 'k' })
    await shop.relayPending()
    expect(shop.queue.receive(1, 1)).toHaveLength(1)
    await forget(shop.system, K, UNDELIVERED)
    await shop.run(2000)
    expect(shop.runs).toEqual([])
    expect(shop.search('secret')).toEqual([])
  })

  it('does not run even if a replay queued it just before the erasure', async () => {
    const shop = openWiredShop()
    shop.fix()
    await shop.order(['k'], 'g')
    shop.deploy({ names: ['pay', 'mail'] })
    await shop.order(['other'])
    await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/mail'], force: true })
    const sentAt = shop.clock.now()
    await forget(shop.system, K, UNDELIVERED)
    expect(shop.queue.depth().visible).toBe(1)
    expect(shop.clock.now() - sentAt, 'an older message is checked because of its age').toBeLessThan(5000)
    await shop.run()
    expect(shop.runs).not.toContain('mail k')
    expect(shop.search('secret-k!')).toEqual([])
  })
})

it('a redrive to a renamed handler does not restore an event that `forget` erases concurrently', async () => {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
  const [id] = await shop.order(['k'], 'g')
  shop.deploy({ names: ['charge'] })
  shop.operator.once(asks('TransactWriteItems', 'c/pay', '"action":{"S":"forget"}'), refused())
  shop.operator.once(
    asks('SendMessageBatch'),
    followedBy(() => expect(forget(shop.system, K, UNDELIVERED)).rejects.toThrow()),
  )
  await redrive(shop.system, { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge' })
  expect(shop.rows.get(id, TOMBSTONE)?.['forgotten']).toEqual(expect.anything())
  expect(await shop.listed()).toEqual([])
})

describe('after an older release has erased an event,', () => {
  /**
   * Erases an event and removes its tombstone. Then puts its message into the DLQ, as the queue's redrive policy would.
   */
  const openWithMovedMessage = async (): Promise<[WiredShop, string]> => {
    const shop = openWiredShop()
    const [id] = await shop.order(['k'])
    const MessageBody = shop.outboxRows.items().find(({ body }) => body !== undefined)?.['body']?.S ?? ''
    await forget(shop.system, K, ANN)
    shop.rows.delete(id, TOMBSTONE)
    shop.deadLetters.accept({ MessageBody, MessageGroupId: id, MessageDeduplicationId: 'moved' })
    return [shop, id]
  }

  it("the event's DLQ message is neither listed nor redriven", async () => {
    const [shop] = await openWithMovedMessage()
    expect((await listDeadLetters(shop.system)).items).toEqual([])
    await redrive(shop.system, { ...ANN, select: { all: true } })
    expect(shop.queue.receive(1)).toEqual([])
  })

  it('a later dead letter with the same id is still listed', async () => {
    const [shop, id] = await openWithMovedMessage()
    // Imitate a newer event with the same legacy hashed id. Its round number in the ledger starts at its creation time.
    shop.rows.put({ ...shop.rows.get(id, 'c/pay'), round: { N: String(shop.clock.now() + 1) } })
    expect((await listDeadLetters(shop.system)).items).toMatchObject([{ id }])
  })
})
