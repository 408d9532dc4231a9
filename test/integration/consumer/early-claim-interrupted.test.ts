import { describe, expect, it } from 'vitest'
import { hashedId } from '../../../src/event/hashed-id.ts'
import { forget, listRetries, pause, resume } from '../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../support/durations.ts'
import { asks, followedBy, type Match, precededBy, refused, unanswered } from '../../support/faults/wire.ts'
import { COMMIT, type OrderedGroup, openOrderedGroup } from '../../support/setups/ordered-group.ts'
import { ANN } from '../../support/setups/wired-shop.ts'

const RETRIES = { handler: { maxAttempts: 100 } }
const WITHDRAWAL = asks('BatchExecuteStatement', 'withdrawn')
const claimOfSecond = (shop: OrderedGroup): Match => asks('BatchExecuteStatement', 'INSERT', shop.id(2))
const secondRow = (shop: OrderedGroup) => shop.rows.get(shop.id(2), 'c/pay')

/** The first event's handler goes on with `rest` after its commit, while the second event is claimed early. */
function afterFirstCommit(shop: OrderedGroup, rest: () => unknown): void {
  const claimed = Promise.withResolvers<void>()
  shop.consumer.once(claimOfSecond(shop), followedBy(claimed.resolve))
  shop.handle = async (run) => {
    await shop.commit(run)
    if (run.event.key === '1') await claimed.promise.then(rest)
  }
}

async function expectBothHandled(shop: OrderedGroup, withinMs: number): Promise<void> {
  await shop.run(withinMs)
  expect(shop.effects).toEqual(['pay 1', 'pay 2'])
  expect(secondRow(shop)?.['attempts']?.N).toEqual('0')
}

describe("a group's next event, claimed in the ledger in advance", () => {
  it('is postponed briefly if renewing the claim fails', async () => {
    const shop = await openOrderedGroup(2)
    afterFirstCommit(shop, () => shop.skip(251))
    shop.consumer.once(asks('BatchExecuteStatement', 'UPDATE', shop.id(2)), refused())
    await shop.deliver()
    expect(shop.runs).toEqual(['pay 1'])
    await expectBothHandled(shop, 30_000)
  })

  it('is skipped after `forget`, even if the first check for erased events fails', async () => {
    const shop = await openOrderedGroup(2)
    await forget(shop.direct, { source: 'shop', key: '2' }, { ...ANN, undelivered: true })
    shop.skip(MINUTE)
    shop.consumer.once(asks('BatchGetItem', shop.id(2)), refused())
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1'])
  })

  it('is skipped if `forget` erased it while it was queued', async () => {
    const shop = await openOrderedGroup(2)
    await forget(shop.direct, { source: 'shop', key: '2' }, { ...ANN, undelivered: true })
    shop.skip(MINUTE)
    afterFirstCommit(shop, () => shop.skip(251))
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1'])
  })

  it('does not start if the consumer is paused in the meantime', async () => {
    const shop = await openOrderedGroup(2)
    afterFirstCommit(shop, () => pause(shop.direct, { ...ANN, name: 'c' }).then(() => shop.skip(11_000)))
    await shop.run(MINUTE)
    expect(shop.runs).toEqual(['pay 1'])
    await resume(shop.direct, { name: 'c' })
    await expectBothHandled(shop, HOUR)
  })

  it('runs in the next invocation if the current invocation runs out of time', async () => {
    const shop = await openOrderedGroup(2)
    afterFirstCommit(shop, () => shop.skip(30_000))
    await shop.deliver()
    expect(shop.runs).toEqual(['pay 1'])
    expect((await listRetries(shop.direct)).items).toEqual([])
    await expectBothHandled(shop, 1000)
  })

  it('is not handled twice if the consumer freezes and another process takes over', async () => {
    const shop = await openOrderedGroup(2)
    afterFirstCommit(shop, () => {
      shop.deploy()
      return expectBothHandled(shop, HOUR)
    })
    await shop.deliver()
    shop.duplicate(shop.id(2))
    await expectBothHandled(shop, HOUR)
  })

  it("is claimed only once, even if the previous event's handler calls `ctx.commit` several times", async () => {
    const shop = await openOrderedGroup(2)
    shop.handle = async (run) => {
      if (shop.runs.length > 1) return shop.commit(run)
      for (const _ of [1, 2]) await shop.commit(run, true).catch(() => {})
      return run.ctx.commit([], { next: 2 })
    }
    await shop.deliver()
    expect(shop.runs).toEqual(['pay 1', 'pay 1', 'pay 2'])
    expect(shop.effects).toEqual(['pay 1', 'pay 2'])
    expect(shop.consumer.requests.filter(claimOfSecond(shop))).toHaveLength(1)
  })

  it('waits behind a dead letter if a deployment has added `onDeadLetter: hold` in the meantime', async () => {
    const shop = await openOrderedGroup(2, RETRIES)
    shop.handle = (run) => shop.commit(run, true)
    await shop.deliver()
    shop.deploy({ handler: { maxAttempts: 2, onDeadLetter: 'hold' } })
    await shop.run(HOUR)
    expect(shop.runs).toEqual(['pay 1', 'pay 1'])
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  })
})

describe("releasing an unused ledger claim on a group's next event", () => {
  async function openFailingOnce(): Promise<OrderedGroup> {
    const shop = await openOrderedGroup(2, RETRIES)
    shop.handle = (run) => shop.commit(run, shop.runs.length === 1)
    return shop
  }

  it.for([
    ['fails', refused()],
    ['gets no response', unanswered],
  ] as const)('is retried if the first request %s', async ([, fault]) => {
    const shop = await openFailingOnce()
    shop.consumer.once(WITHDRAWAL, fault)
    await expectBothHandled(shop, 6000)
  })

  it('is abandoned and logged if it keeps failing', async () => {
    const shop = await openFailingOnce()
    const start = shop.clock.now()
    shop.consumer.always(WITHDRAWAL, refused())
    await shop.deliver()
    expect(shop.clock.now() - start).toBeLessThan(6000)
    expect(shop.logs).toContainEqual(expect.objectContaining({ message: 'ledger unavailable', eventId: shop.id(2) }))
    await expectBothHandled(shop, 2 * MINUTE)
  })
})

it('the consumer does not claim the next event while a fan-out has pages left', async () => {
  const shop = await openOrderedGroup(2, RETRIES)
  shop.handle = ({ ctx }) => (shop.runs.length === 1 ? ctx.commit([], { next: 2 }) : Promise.reject(new Error('down')))
  await shop.deliver()
  expect(shop.runs).toEqual(['pay 1', 'pay 1'])
  expect(secondRow(shop)).toEqual(undefined)
})

it('a claim made in advance for a paused handler is not reused for another handler', async () => {
  const shop = await openOrderedGroup(1, { names: ['pay', 'ship', 'mail'] })
  const pauseShip = () => pause(shop.direct, { ...ANN, name: 'c/ship' })
  const readPauses = async (): Promise<void> => {
    await pauseShip()
    shop.skip(11_000)
    // Another invocation of the same process reads the pause.
    await shop.order(['other'])
  }
  shop.consumer.once(COMMIT, precededBy(readPauses))
  await shop.deliver()
  await resume(shop.direct, { name: 'c/ship' })
  await shop.run(HOUR)
  expect(shop.effects.filter((effect) => effect.endsWith(' 1'))).toEqual(['pay 1', 'mail 1', 'ship 1'])
})

it('an event claimed in advance runs even if another source has used the same event id', async () => {
  const shop = await openOrderedGroup(2)
  const [first, second] = [shop.id(1), shop.id(2)]
  shop.queue.purge()
  shop.send(JSON.stringify({ specversion: '1.0', id: second, source: 'other', type: 'order.placed', data: 1 }))
  await shop.deliver()
  for (const id of [first, second]) shop.duplicate(id)
  await shop.deliver()
  expect(shop.effects).toEqual(['pay undefined', 'pay 1', 'pay 2'])
})

it('the consumer does not claim an event in advance if the event id is a hash', async () => {
  const shop = await openOrderedGroup(0, { names: ['pay', 'ship'] })
  const event = { id: hashedId('shop', ''), source: 'shop', type: 'order.placed', life: '1', data: 1 }
  shop.send(JSON.stringify({ specversion: '1.0', ...event }))
  shop.fix()
  await shop.deliver()
  expect(shop.done).toHaveLength(2)
  expect(shop.consumer.requests.filter(asks('BatchExecuteStatement', 'INSERT', 'UPDATE'))).toEqual([])
})

it('a crash after claiming an event in advance does not delay other groups', async () => {
  const shop = await openOrderedGroup(2, RETRIES)
  shop.handle = (run) => shop.commit(run, run.event.key === '1')
  shop.consumer.once(WITHDRAWAL, shop.crash)
  await shop.deliver()
  shop.skip(HOUR)
  await shop.write({ key: 'other', group: 'h' })
  await shop.relayPending()
  await shop.deliver()
  expect(shop.effects).toEqual(['pay other'])
  shop.handle = shop.commit
  await shop.run(MINUTE)
  expect(shop.effects).toEqual(['pay other', 'pay 1', 'pay 2'])
})
