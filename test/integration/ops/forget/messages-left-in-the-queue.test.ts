import { describe, expect, it } from 'vitest'
import { permanentError } from '../../../../src/base/errors.ts'
import { discard, forget, redrive } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, precededBy, refused } from '../../../support/faults/wire.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'

async function send(shop: WiredShop, key: string, group = key): Promise<string> {
  const id = await shop.write({ key, group })
  await shop.relayPending()
  return id
}

/** Forgets the event with the key 1, and compares the report with what is really left. */
async function expectRemnants(shop: WiredShop, places: readonly string[]): Promise<void> {
  const { remains = [] } = await forget(shop.system, { source: 'shop', key: '1' }, { ...ANN, undelivered: true })
  expect({ said: remains.map(({ name }) => name), real: shop.search('secret-1') }).toEqual({
    said: places,
    real: places,
  })
}

async function discardEvent(shop: WiredShop, id: string): Promise<void> {
  const { done } = await discard(shop.system, { ...WHY, select: { ids: [id] }, retrying: true })
  expect(done).toBeGreaterThan(0)
}

const CRASHES: Record<string, (shop: WiredShop) => void> = {
  'in its handler': (shop) => {
    shop.handle = shop.crash
  },
  'while it became a dead letter': (shop) => shop.consumer.once(asks('SendMessage'), precededBy(shop.crash)),
}

describe.each(Object.entries(CRASHES))('if a discarded event had crashed %s, `forget`', (_, arrange) => {
  async function crashAndDiscard(): Promise<WiredShop> {
    const shop = openWiredShop()
    arrange(shop)
    const id = await send(shop, '1')
    await shop.deliver()
    shop.skip(HOUR)
    await discardEvent(shop, id)
    shop.skip(HOUR)
    return shop
  }

  it('names the queue while the consumer is stopped', async () => {
    await expectRemnants(await crashAndDiscard(), ['c.fifo'])
  })

  it('names nothing once the consumer has deleted the message', async () => {
    const shop = await crashAndDiscard()
    await shop.run()
    await expectRemnants(shop, [])
  })
})

describe('right after a crash, while the lease still holds,', () => {
  async function crash(): Promise<{ shop: WiredShop; id: string }> {
    const shop = openWiredShop()
    shop.handle = shop.crash
    const id = await send(shop, '1')
    await shop.deliver()
    return { shop, id }
  }

  it('`forget` names the queue if it stops the event itself', async () => {
    await expectRemnants((await crash()).shop, ['c.fifo'])
  })

  it('a discard hides the message from `forget`, but the consumer deletes it without a run', async () => {
    const { shop, id } = await crash()
    await discardEvent(shop, id)
    const { remains } = await forget(shop.system, { source: 'shop', key: '1' }, { ...ANN, undelivered: true })
    expect(remains).toBeUndefined()

    await shop.run(HOUR)
    expect({ runs: shop.runs, places: shop.search('secret-1') }).toEqual({ runs: ['pay 1'], places: [] })
  })
})

describe('`forget` names the queue if a discarded message stays invisible beyond its visibility timeout', () => {
  it('for a backoff', async () => {
    const backoff = { firstSeconds: 8 * 3600, capSeconds: 8 * 3600 }
    const shop = openWiredShop({ handler: { maxAttempts: 3, backoff } })
    const id = await send(shop, '1')
    await shop.run(HOUR)
    await discardEvent(shop, id)
    await shop.run(HOUR)
    await expectRemnants(shop, ['c.fifo'])
  })

  it('for a rate limit after a crash', async () => {
    const rateLimit = { name: 'provider', runs: 1, perSeconds: 8 * 3600 }
    const shop = openWiredShop({ visibilitySeconds: 60, handler: { maxAttempts: 3, rateLimit } })
    shop.handle = shop.crash
    const id = await send(shop, '1')
    await shop.run(HOUR)
    shop.skip(HOUR)
    // The lease has expired by now. This delivery hides the message for five more minutes.
    await shop.deliver()
    await discardEvent(shop, id)
    await shop.run(2 * MINUTE)
    await expectRemnants(shop, ['c.fifo'])
  })
})

describe('although the queue has a backlog, `forget` names nothing for an event that was discarded', () => {
  it('while its handler was running', async () => {
    const shop = openWiredShop()
    const id = await send(shop, '1')
    shop.handle = () => discardEvent(shop, id)
    await shop.run(HOUR)
    await send(shop, '2')
    await expectRemnants(shop, [])
  })

  it('after SQS had moved its crashed message to the DLQ', async () => {
    const shop = openWiredShop()
    shop.handle = shop.crash
    await send(shop, '1')
    await shop.deliver()
    shop.skip(HOUR)
    for (const { body, groupId, handle = '' } of shop.queue.receive(1)) {
      shop.deadLetters.accept({ MessageBody: body, MessageGroupId: groupId, MessageDeduplicationId: 'moved' })
      shop.queue.delete(handle)
    }
    expect(await discard(shop.system, { ...WHY, select: { all: true } })).toMatchObject({ done: 1 })
    await send(shop, '2')
    await expectRemnants(shop, [])
  })

  it('after it had been parked, and had then crashed', async () => {
    const shop = openWiredShop({ handler: { onDeadLetter: 'hold', maxAttempts: 3 } })
    shop.handle = () => Promise.reject(permanentError('refused'))
    const [head, parked] = await shop.order([0, 1], 'g')
    shop.handle = ({ event }) => event.key === '1' && shop.crash()
    await redrive(shop.system, { ...ANN, select: { ids: [head] } })
    await shop.deliver()
    shop.skip(HOUR)
    expect(shop.runs.at(-1)).toBe('pay 1')
    await discardEvent(shop, parked)
    await expectRemnants(shop, [])
  })
})

describe.each([
  ['can', false],
  ['cannot', true],
])('if `forget` %s read the times of the queue', (_, isUnreadable) => {
  async function forgetInFlight(): Promise<WiredShop> {
    const shop = openWiredShop()
    shop.handle = shop.crash
    await send(shop, '1')
    await shop.deliver()
    shop.skip(5 * MINUTE)
    // Lambda receives the message again, but is throttled.
    expect(shop.queue.receive(1)).toHaveLength(1)
    if (isUnreadable)
      shop.operator.always(asks('GetQueueAttributes', 'MessageRetentionPeriod'), refused('InternalError'))
    await forget(shop.system, { source: 'shop', key: '1' }, { ...ANN, undelivered: true })
    shop.skip(5 * MINUTE)
    return shop
  }

  it('names the queue while the message is in flight', async () => {
    await expectRemnants(await forgetInFlight(), ['c.fifo'])
  })

  it('names nothing once the consumer has deleted the message', async () => {
    const shop = await forgetInFlight()
    await shop.run(HOUR)
    await expectRemnants(shop, [])
  })
})
