import { describe, expect, it } from 'vitest'
import { permanentError, retryLater } from '../../../src/consumer/index.ts'
import { formatSequence } from '../../../src/event/event.ts'
import { discard, discardRelated, forget, redrive } from '../../../src/ops/index.ts'
import { HOUR } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { type OrderedGroup, openOrderedGroup } from '../../support/setups/ordered-group.ts'
import { ANN, fail, type Run, WHY } from '../../support/setups/wired-shop.ts'

/* Event 2 is forgotten, again and again. Each report is compared with what is really in the queue. */

const UNDELIVERED = { ...ANN, undelivered: true }
const named = (key: number) => ({ source: 'shop', key: String(key) })
const later = (hours: number) => (): Promise<never> => Promise.reject(retryLater({ seconds: hours * 3600 }))

type Block = (run: Run) => unknown

/** The ways in which a message that already has a ledger row ends up behind another one. */
const WAYS: Record<string, (shop: OrderedGroup, block: Block) => Promise<void>> = {
  'was claimed early by a process that crashed': async (shop, block) => {
    shop.handle = (run) => shop.commit(run, true)
    shop.consumer.once(asks('BatchExecuteStatement', 'withdrawn'), shop.crash)
    await shop.deliver()
    shop.handle = block
    await shop.run(HOUR)
  },
  'was discarded before it started': async (shop, block) => {
    shop.handle = block
    await shop.run()
    await discardRelated(shop.system, named(2), WHY)
  },
  'was redriven behind a later event': async (shop, block) => {
    shop.deploy({ handler: { maxAttempts: 100, onDeadLetter: 'continue' } })
    shop.handle = (run) => run.event.key === '2' && Promise.reject(permanentError('refused'))
    await shop.run()
    shop.handle = block
    await shop.write({ key: '3', group: 'g' })
    await shop.relayPending()
    await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })
    await shop.run()
  },
}

const open = () => openOrderedGroup(2, { handler: { maxAttempts: 100 } })

async function expectVerdict(shop: OrderedGroup, places: readonly string[]): Promise<void> {
  const { remains = [] } = await forget(shop.system, named(2), UNDELIVERED)
  expect({ said: remains.map(({ name }) => name), real: shop.search('secret-2') }).toEqual({
    said: places,
    real: places,
  })
}

describe.each(Object.entries(WAYS))('if an event %s, a second `forget`', (_, arrange) => {
  const forgetBlocked = async (block: Block) => {
    const shop = await open()
    await arrange(shop, block)
    await forget(shop.system, named(2), UNDELIVERED)
    return shop
  }

  it.each([
    ['is retrying', fail],
    ['is waiting', later(5)],
  ])('names the queue while the event ahead of it %s', async (_, block) => {
    const shop = await forgetBlocked(block)
    await shop.run(HOUR)
    await expectVerdict(shop, ['c.fifo'])
  })

  it('names the queue while the message of a discarded event is ahead of it', async () => {
    const shop = await forgetBlocked(later(5))
    const { done } = await discard(shop.system, { ...WHY, select: { all: true }, retrying: true })
    expect(done).toBe(1)
    await shop.run(HOUR)
    await expectVerdict(shop, ['c.fifo'])
  })

  it('names nothing once the group has moved on, although another group is waiting', async () => {
    const shop = await forgetBlocked(fail)
    shop.handle = ({ event }) => event.group === 'h' && later(5)()
    await shop.order([9], 'h')
    await shop.run(HOUR)
    await expectVerdict(shop, [])
  })
})

it('a second `forget` names nothing if only a later event of the group is retrying', async () => {
  const shop = await open()
  shop.failOnly('pay 2', 'pay 3')
  await shop.order([3], 'g')
  await forget(shop.system, named(2), UNDELIVERED)
  await shop.run(HOUR)
  await expectVerdict(shop, [])
})

/** Adds so many events for other queues that `forget` searches only the last two of the group's earlier events. */
function lengthenGroup(shop: OrderedGroup): void {
  const row = shop.outboxRows.items().find((item) => item['id']?.S === shop.id(1) && item['body'] !== undefined)
  for (let n = 0; n < 4998; n++)
    shop.outboxRows.put({ ...row, id: { S: shop.clock.id() }, sk: { S: formatSequence(Number.MAX_SAFE_INTEGER - n) } })
}

it('a second `forget` names nothing in a very long group that has moved on', async () => {
  const shop = await open()
  shop.failOnly('pay 2', 'pay 9')
  await shop.order([3], 'g')
  await forget(shop.system, named(2), UNDELIVERED)
  await shop.order([9], 'h')
  await shop.run(HOUR)
  lengthenGroup(shop)
  await expectVerdict(shop, [])
})

describe('if a discarded event from 15 places earlier blocks the group, a second `forget`', () => {
  async function forgetFarBehind(): Promise<OrderedGroup> {
    const shop = await openOrderedGroup(1, { handler: { maxAttempts: 100, onDeadLetter: 'continue' } })
    shop.handle = ({ event }) => event.key === '1' && Promise.reject(permanentError('refused'))
    await shop.order([...'abcdefghijklmn'], 'g')
    shop.handle = later(5)
    await redrive(shop.system, { ...ANN, select: { all: true }, outOfOrder: true })
    await shop.order([2], 'g')
    await discardRelated(shop.system, named(2), WHY)
    await discardRelated(shop.system, named(1), WHY)
    await forget(shop.system, named(2), UNDELIVERED)
    await shop.run(HOUR)
    return shop
  }

  it('names the queue', async () => {
    await expectVerdict(await forgetFarBehind(), ['c.fifo'])
  })

  it('names the queue if the group is too long to find that event', async () => {
    const shop = await forgetFarBehind()
    lengthenGroup(shop)
    await expectVerdict(shop, ['c.fifo'])
  })

  it('stops if it may not read that event', async () => {
    const shop = await forgetFarBehind()
    shop.operator.always(asks('BatchGetItem', shop.id(1)), refused('AccessDeniedException'))
    await expect(expectVerdict(shop, ['c.fifo'])).rejects.toThrow('Missing permission: dynamodb:BatchGetItem')
  })
})
