import type { BatchExecuteStatementInput } from '@aws-sdk/client-dynamodb'
import { describe, expect, it, vi } from 'vitest'
import { createLedger, on } from '../../../src/consumer/index.ts'
import { discard, discardRelated, forget, listRetries, pause, showEvent, verify } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, followedBy, precededBy, refused, unanswered } from '../../support/faults/wire.ts'
import { COMMIT, killAtEachRequest, type OrderedGroup, openOrderedGroup } from '../../support/setups/ordered-group.ts'
import { ANN, fail, WHY } from '../../support/setups/wired-shop.ts'

const RETRIES = { handler: { maxAttempts: 100 } }
const SECOND = { source: 'shop', key: '2' }
const WITHDRAWAL = asks('BatchExecuteStatement', 'withdrawn')
const claimOf = (shop: OrderedGroup, key: number) => asks('BatchExecuteStatement', 'INSERT', shop.id(key))
const rowOf = (shop: OrderedGroup, key: number) => shop.rows.get(shop.id(key), 'c/pay')

/** The verbs of each PartiQL request so far, such as `INSERT+UPDATE`. */
const statements = ({ consumer }: OrderedGroup): string[] =>
  consumer.requests.flatMap(
    ({ input }) =>
      (input as BatchExecuteStatementInput).Statements?.map(({ Statement }) => Statement?.slice(0, 6)).join('+') ?? [],
  )

/** The first event's commit keeps failing, so the early claim of the second one is not used. */
async function openBlocked(): Promise<OrderedGroup> {
  const shop = await openOrderedGroup(2, RETRIES)
  shop.handle = (run) => shop.commit(run, run.event.key === '1')
  return shop
}

describe('to save ledger requests, the consumer', () => {
  it.for([
    ["claims a group's next event in the same request that marks the previous event as done", 3, ['pay']],
    [
      'claims an event for its next handler in the same request that marks the previous handler as done',
      1,
      ['pay', 'ship', 'mail'],
    ],
  ] as const)('%s', async ([, count, names]) => {
    const shop = await openOrderedGroup(count, { names })
    shop.fix()
    await shop.run()
    expect(statements(shop)).toEqual(['INSERT', 'INSERT+UPDATE', 'INSERT+UPDATE', 'UPDATE'])
    expect(shop.done).toHaveLength(3)
  })

  it('claims the next event in advance, but does not start it while the outcome of `ctx.commit` is unknown', async () => {
    const shop = await openOrderedGroup(2)
    shop.consumer.always(COMMIT, refused())
    await shop.deliver()
    expect(shop.runs).toEqual(['pay 1'])
    expect(shop.consumer.requests.filter(claimOf(shop, 2)).length).toEqual(1)
  })
})

describe.for([
  ['discarded by an operator', (shop: OrderedGroup) => discardRelated(shop.system, SECOND, WHY)],
  ['erased by `forget`', (shop: OrderedGroup) => forget(shop.system, SECOND, { ...ANN, undelivered: true })],
] as const)('an event that is claimed in advance and then %s', ([, close]) => {
  it('is skipped if the claim is older than 250 ms', async () => {
    const shop = await openOrderedGroup(3)
    shop.consumer.once(
      claimOf(shop, 2),
      followedBy(() => close(shop).then(() => shop.skip(251))),
    )
    await shop.run()
    expect(shop.runs).toEqual(['pay 1', 'pay 3'])
  })

  it('is skipped if the response to the claim was lost', async () => {
    const shop = await openOrderedGroup(3)
    shop.consumer.once(claimOf(shop, 2), (send, request) =>
      unanswered(() => send().then((): unknown => close(shop)), request),
    )
    await shop.run()
    expect(shop.runs).toEqual(['pay 1', 'pay 3'])
  })

  it('is skipped if the consumer had already released the claim', async () => {
    const shop = await openBlocked()
    await shop.deliver()
    await close(shop)
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
  })

  it("is skipped if the consumer releases the claim during the operator's command", async () => {
    const shop = await openBlocked()
    const [isRead, isWithdrawn] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    let closing: Promise<unknown> | undefined
    shop.operator.once(
      asks('TransactWriteItems', 'c/pay'),
      precededBy(() => {
        isRead.resolve()
        return isWithdrawn.promise
      }),
    )
    shop.consumer.once(
      WITHDRAWAL,
      precededBy(() => {
        closing = close(shop)
        return isRead.promise
      }),
    )
    await shop.deliver()
    isWithdrawn.resolve()
    await closing
    shop.fix()
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1'])
  })
})

it('the consumer skips a queued event in the middle of a group after `forget` erases it', async () => {
  const shop = await openOrderedGroup(3)
  await forget(shop.direct, SECOND, { ...ANN, undelivered: true })
  shop.skip(MINUTE)
  await shop.run()
  expect(shop.runs).toEqual(['pay 1', 'pay 3'])
})

it.for([
  ['loses its response', unanswered],
  ['fails', refused()],
] as const)(
  'the consumer finishes the batch if the request that claims the next event in advance %s',
  async ([, fault]) => {
    const shop = await openOrderedGroup(2)
    shop.consumer.once(claimOf(shop, 2), fault)
    await shop.deliver()
    expect(shop.effects).toEqual(['pay 1', 'pay 2'])
  },
)

describe('an event claimed in advance but never started', () => {
  it.for([
    ['without waiting for the claim to expire', 'arrived'],
    ['without waiting for the claim to expire, even if the response to the claim was lost', 'was lost'],
  ] as const)('runs later %s', async ([, response]) => {
    const shop = await openBlocked()
    if (response === 'was lost') shop.consumer.once(claimOf(shop, 2), unanswered)
    await shop.deliver()
    expect(shop.consumer.requests.at(-1)?.action).toBe('ChangeMessageVisibilityBatch')
    shop.handle = shop.commit
    await shop.run(6000)
    expect(shop.effects).toEqual(['pay 1', 'pay 2'])
    expect(rowOf(shop, 2)).toMatchObject({
      attempts: { N: '0' },
      runs: { N: '1' },
      version: rowOf(shop, 1)?.['version'],
    })
    expect(Number(rowOf(shop, 2)?.['expires']?.N) * 1000).toBeGreaterThan(shop.clock.now() + 29 * DAY)
  })

  it('is not dropped when an operator discards all retrying events', async () => {
    const shop = await openBlocked()
    await shop.deliver()
    expect(Number(rowOf(shop, 2)?.['expires']?.N) * 1000).toBeLessThanOrEqual(shop.clock.now())
    expect(rowOf(shop, 2)).not.toHaveProperty('openShard')
    expect((await listRetries(shop.direct)).items).toMatchObject([{ id: shop.id(1) }])
    await discard(shop.direct, { ...WHY, select: { all: true }, retrying: true })
    await shop.run(MINUTE)
    expect(shop.effects).toEqual(['pay 2'])
  })

  it('is not reported as lost by `verify` after its handler is renamed', async () => {
    const shop = await openBlocked()
    await shop.deliver()
    await discard(shop.direct, { ...WHY, select: { all: true }, retrying: true })
    shop.deploy({ names: ['charge'] })
    shop.fix()
    await shop.run(DAY)
    expect(await verify(shop.direct, { onEstimate: () => true })).toMatchObject({
      checked: 2,
      unaccounted: 0,
      waiting: 0,
    })
  })

  it('is reported as "not started" by `show`', async () => {
    const shop = await openBlocked()
    await shop.deliver()
    expect(await showEvent(shop.direct, SECOND)).toMatchObject({
      handlers: [],
      owedBy: [{ state: 'not started' }],
      waitsBehind: [{ id: shop.id(1) }],
    })
    await forget(shop.direct, SECOND, ANN)
    expect(shop.inTables('secret-2')).toEqual([])
  })

  it('is reported by `verify` as waiting, not lost, after the consumer crashes', async () => {
    const shop = await openBlocked()
    shop.consumer.once(WITHDRAWAL, shop.crash)
    await shop.run(7 * HOUR)
    expect(await showEvent(shop.direct, SECOND)).toMatchObject({ waitsBehind: [{ id: shop.id(1) }] })
    expect(await verify(shop.direct, { onEstimate: () => true })).toMatchObject({ unaccounted: 0, waiting: 2 })
  })

  it("causes no duplicate run of another source's event with the same id", async () => {
    const shop = await openBlocked()
    const deliverOther = (): Promise<unknown> => {
      shop.deploy()
      shop.send(JSON.stringify({ specversion: '1.0', id: shop.id(2), source: 'other', type: 'order.placed', data: 1 }))
      return shop.deliver()
    }
    shop.consumer.once(WITHDRAWAL, precededBy(deliverOther))
    await shop.deliver()
    await deliverOther()
    shop.handle = shop.commit
    await shop.run(6000)
    expect(shop.effects).toEqual(['pay undefined', 'pay 1', 'pay 2'])
  })
})

describe('a duplicate or redelivered SQS message', () => {
  it('is not claimed in advance on redelivery', async () => {
    const shop = await openBlocked()
    await shop.run(MINUTE)
    expect(shop.runs.length).toBeGreaterThan(2)
    expect(shop.consumer.requests.filter(claimOf(shop, 2))).toHaveLength(1)
  })

  it("does not reset the event's attempt count and retry time", async () => {
    const shop = await openOrderedGroup(1, RETRIES)
    shop.handle = (run) => shop.commit(run, true)
    await shop.deliver()
    const before = rowOf(shop, 1)
    shop.queue.purge()
    shop.skip(MINUTE)
    await shop.write({ key: '2', group: 'g' })
    await shop.relayPending()
    shop.duplicate(shop.id(1))
    await shop.deliver()
    expect(shop.runs).toEqual(['pay 1', 'pay 2'])
    expect(rowOf(shop, 1)).toEqual(before)
  })

  it('costs only one ledger write if the event was already handled', async () => {
    const shop = await openOrderedGroup(2)
    shop.duplicate(shop.id(1))
    const third = await shop.write({ key: '3', group: 'g' })
    await shop.relayPending()
    shop.duplicate(third)
    shop.fix()
    await shop.deliver()
    expect(statements(shop)).toEqual(['INSERT', 'INSERT+UPDATE', 'INSERT+UPDATE', 'INSERT', 'UPDATE', 'INSERT'])
    expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })
})

it.for<[string, (shop: OrderedGroup) => unknown]>([
  [
    'if it could not read whether the group is held',
    (shop) => shop.consumer.once(asks('BatchGetItem', '! hold'), refused('ValidationException')),
  ],
  [
    'for a paused handler',
    (shop) => {
      shop.deploy({ names: ['pay', 'ship'] })
      return pause(shop.direct, { ...ANN, name: 'c/ship' })
    },
  ],
  [
    'for a message whose receipt handle SQS has rejected',
    (shop) =>
      shop.consumer.once(asks('ChangeMessageVisibilityBatch'), async () => ({
        Successful: [{ Id: '0' }],
        Failed: [{ Id: '1', Code: 'ReceiptHandleIsInvalid', SenderFault: true }],
      })),
  ],
  [
    'after a handler of the current event has failed',
    (shop) => {
      shop.deploy({ names: ['ship', 'pay'], ...RETRIES })
      shop.handle = (run) => run.handler === 'ship' && fail(run)
    },
  ],
  [
    'if the invocation has no time left to run it',
    (shop) => {
      shop.handle = () => shop.skip(30_000)
    },
  ],
  [
    'for a redriven message',
    async (shop) => {
      shop.deploy({ handler: { onDeadLetter: 'continue' } })
      shop.handle = fail
      await shop.deliver()
      expect(shop.moveCopies()).toBe(2)
      shop.fix()
    },
  ],
  ['for a message that SQS is about to expire', (shop) => shop.skip(13.5 * DAY)],
])('the consumer does not claim the next event in advance %s', async ([, prepare]) => {
  const shop = await openOrderedGroup(2)
  shop.fix()
  await prepare(shop)
  await shop.deliver()
  expect(shop.done).toContain('pay 1')
  expect(statements(shop)).not.toContain('INSERT+UPDATE')
})

it('the consumer also claims early with a copy of the ledger', async () => {
  const shop = await openOrderedGroup(2)
  const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock: shop.clock })
  const claimNew = vi.fn(ledger.claimNew)
  shop.deploy({ handlers: [on('order.placed', 'pay', () => {})], ledger: { ...ledger, claimNew } })
  await shop.deliver()
  expect(claimNew).toHaveBeenCalledOnce()
})

it('each event commits once and in order if the process is killed at any AWS request', () =>
  killAtEachRequest((shop) => shop.run(HOUR)))
