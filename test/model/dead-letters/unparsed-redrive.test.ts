import { describe, expect, it } from 'vitest'
import type { Decode } from '../../../src/consumer/message.ts'
import { discard, redrive, replay, type Selection } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { asks, followedBy, unanswered } from '../../support/faults/wire.ts'
import { ANN, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'

const working: Decode = (key) => ({ id: key, key, source: 'old', type: 'order.placed', data: null })
const byMessageId: Decode = (key, { messageId: id }) => ({ id, key, source: 'old', type: 'order.placed', data: null })
const throwing: Decode = () => {
  throw new Error('a bad deployment')
}

async function redriveAndRun(shop: WiredShop, select: Selection = { all: true }, rename = {}): Promise<void> {
  await redrive(shop.system, { ...ANN, select, outOfOrder: true, ...rename })
  await shop.run(HOUR)
}

/** `mail` has handled the message `a`, and it is a dead letter of `pay`. */
async function openDead(decode = working): Promise<WiredShop> {
  const shop = openWiredShop({ decode, names: ['mail', 'pay'] })
  shop.failOnly('pay a')
  shop.send('a', 'g')
  await shop.run()
  shop.fix()
  return shop
}

/** `redrive --as` has moved that dead letter to `charge`, which is retrying it. */
async function openMoved(): Promise<WiredShop> {
  const shop = await openDead()
  shop.failOnly('charge a')
  shop.deploy({ names: ['mail', 'charge'], handler: { maxAttempts: 5 } })
  // The new name claims the event before the command can store its message there, so SQS has the only copy.
  shop.operator.once(
    asks('SendMessage'),
    followedBy(() => shop.run()),
  )
  await redrive(shop.system, { ...ANN, select: { handler: 'c/pay' }, as: 'c/charge', outOfOrder: true })
  expect(shop.runs).toContain('charge a')
  return shop
}

describe.each([
  ['works', false],
  ['throws for a while', true],
])('if `decode` %s,', (_, breaks) => {
  it('an event is handled once after `redrive --as` and a rollback', async () => {
    const shop = await openMoved()
    shop.deploy(breaks ? { decode: throwing } : {})
    await shop.run(HOUR)
    shop.deploy()
    await redriveAndRun(shop, { handler: 'c/-' })
    expect(await shop.listed()).toEqual(['a dead'])

    await redriveAndRun(shop, { handler: 'c/charge' }, { as: 'c/pay' })
    expect(shop.done).toEqual(['mail a', 'pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it.each([
    ['has been renamed', working, 'send'],
    ['knows the event by its SQS message id', byMessageId, 'mail'],
  ])('a redrive does not reach another handler that %s', async (_, decode, name) => {
    const shop = await openDead(decode)
    if (breaks) shop.deploy({ decode: throwing })
    await redriveAndRun(shop)
    await redriveAndRun(shop)

    shop.deploy({ names: [name, 'pay'] })
    await redriveAndRun(shop)
    expect(shop.done).toEqual(['mail a', 'pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it('a replay reaches its handler, and no other one', async () => {
    const shop = openWiredShop({ names: ['mail', 'pay'] })
    shop.fix()
    await shop.order(['a'], 'g')
    if (breaks) shop.deploy({ decode: throwing, decodeFirst: true })
    await replay(shop.system, { ...ANN, source: 'shop', group: 'g', handlers: ['c/pay'] })
    await shop.run(HOUR)

    shop.deploy({ names: ['send', 'pay'] })
    await redriveAndRun(shop)
    expect(shop.done).toEqual(['mail a', 'pay a', 'pay a'])
    expect(await shop.listed()).toEqual([])
  })
})

describe('a message that `decode` could not read', () => {
  it('goes to all handlers if it was not meant for a single one', async () => {
    const shop = openWiredShop({ decode: throwing, names: ['mail', 'pay'] })
    shop.fix()
    shop.send('a', 'g')
    await shop.run()
    await redriveAndRun(shop)

    shop.deploy({ decode: working })
    await redriveAndRun(shop)
    expect(shop.done).toEqual(['mail a', 'pay a'])
  })

  it('goes to all handlers if its `outbox` attribute is invalid', async () => {
    const shop = openWiredShop({ decode: working, names: ['mail', 'pay'], fifo: false })
    shop.fix()
    const outbox = { DataType: 'String', StringValue: JSON.stringify({ round: 1, handlers: ['no name'] }) }
    shop.queue.accept({ MessageBody: 'a', MessageAttributes: { outbox } })
    await shop.run()
    expect(shop.done).toEqual([])

    await redriveAndRun(shop)
    expect(shop.done).toEqual(['mail a', 'pay a'])
  })

  it("goes to all handlers if the AWS console redrives it, even if it was one handler's redrive", async () => {
    const shop = await openDead()
    shop.deploy({ decode: throwing })
    await redriveAndRun(shop)

    shop.deploy({ names: ['mail', 'send', 'pay'] })
    shop.moveCopies()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['mail a', 'send a'])
    expect(await shop.listed()).toEqual(['a dead'])
  })

  it('is lost if the AWS console redrives it after `redrive --as` and a rollback', async () => {
    const shop = await openMoved()
    shop.deploy({ decode: throwing })
    await shop.run(HOUR)

    shop.deploy()
    expect(shop.moveCopies()).toBe(1)
    await shop.run(HOUR)
    expect(shop.done).toEqual(['mail a'])
    expect(await shop.listed()).toEqual([])
  })

  it.each([
    ['once if it is redriven before a rename', true, ['mail a', 'pay a']],
    ['once if it is redriven after a rename', false, ['mail a', 'pay a']],
  ])('runs %s', async (_, redrivesFirst, done) => {
    const shop = openWiredShop({ decode: working, names: ['mail', 'pay'], handler: { maxAttempts: 5 } })
    shop.failOnly('pay a')
    shop.send('a', 'g')
    await shop.run()
    shop.fix()
    shop.deploy({ decode: throwing })
    await shop.run(HOUR)

    shop.deploy()
    if (redrivesFirst) await redriveAndRun(shop, { handler: 'c/-' })
    shop.deploy({ names: ['send', 'pay'] })
    await redriveAndRun(shop)
    expect(shop.done).toEqual(done)
    expect(await shop.listed()).toEqual([])
  })
})

describe('if `redrive` gets no answer from SQS, which has accepted the message,', () => {
  async function redriveUnanswered(shop: WiredShop): Promise<void> {
    shop.operator.once(asks('SendMessage'), unanswered)
    await expect(redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })).rejects.toThrow()
    await shop.run(HOUR)
  }

  /** `decode` has thrown for a redrive of `pay`, and works again for the next one. */
  async function sendUnparsedRedrive(decode: Decode): Promise<WiredShop> {
    const shop = await openDead(decode)
    shop.deploy({ decode: throwing })
    await redriveAndRun(shop)
    shop.deploy()
    await redriveUnanswered(shop)
    expect(shop.done).toEqual(['mail a', 'pay a'])
    expect(await shop.listed()).toHaveLength(1)
    return shop
  }

  it('the consumer closes a dead letter whose first delivery and redrive it could not read', async () => {
    const shop = openWiredShop({ decode: throwing })
    shop.fix()
    shop.send('a', 'g')
    await shop.run()
    await redriveAndRun(shop)

    shop.deploy({ decode: byMessageId })
    await redriveUnanswered(shop)
    expect(shop.done).toEqual(['pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it('the consumer closes the dead letter of an event that has died under two SQS message ids', async () => {
    const shop = await openDead(byMessageId)
    shop.failOnly('pay a')
    await redriveAndRun(shop)

    shop.fix()
    await redriveUnanswered(shop)
    expect(shop.done).toEqual(['mail a', 'pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it('an unparsable redrive stays listed, and its next redrive is dropped as a duplicate', async () => {
    const shop = await sendUnparsedRedrive(working)
    await redriveAndRun(shop)
    expect(shop.done).toEqual(['mail a', 'pay a'])
    expect(await shop.listed()).toEqual([])
  })

  it.each([
    ['once if you discard it', true, ['mail a', 'pay a']],
    ['twice if you redrive it', false, ['mail a', 'pay a', 'pay a']],
  ])('an unparsable redrive without an id of its own stays listed, and runs %s', async (_, discards, done) => {
    const shop = await sendUnparsedRedrive(byMessageId)
    if (discards) await discard(shop.system, { ...WHY, select: { handler: 'c/-' } })
    await redriveAndRun(shop)
    expect(shop.done).toEqual(done)
    expect(await shop.listed()).toEqual([])
  })
})
