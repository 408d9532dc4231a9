import { describe, expect, it } from 'vitest'
import { encodeRerun, RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { discard, forget, redrive, replay } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import {
  asks,
  atEachRequest,
  followedBy,
  precededBy,
  refused,
  unanswered,
  type WireFault,
} from '../../support/faults/wire.ts'
import { ANN, entriesRefused, fail, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'

const HOLDING = { handler: { onDeadLetter: 'hold' } } as const

describe('a duplicate of a dead letter from before `onDeadLetter: hold` was enabled', () => {
  it.each([
    ['the built-in ledger', false],
    ['a ledger that stores no dead letters', true],
  ])('does not block its group if %s recorded the failure', async (_, withoutLetters) => {
    const shop = openWiredShop({ withoutLetters, handler: { onDeadLetter: 'continue' } })
    const [old] = await shop.order([1], 'g')
    shop.deploy({ ...HOLDING, withoutLetters: false })
    const [head] = await shop.order([2], 'g')
    shop.duplicate(old)
    await shop.order([3], 'g')
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { ids: [head] }, outOfOrder: true })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
  })
})

const ALL = { ...ANN, select: { all: true } } as const

/** Event 1 of the group `g` is dead, and the others are parked. The handler is fixed. */
async function held(keys = [1, 2, 3], options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop({ ...HOLDING, ...options })
  const ids = await shop.order(keys, 'g')
  shop.fix()
  shop.runs.length = 0
  return Object.assign(shop, { ids, head: { ...WHY, select: { ids: [ids[0]] } } })
}

const WIRE_FAULTS: [string, (shop: WiredShop) => WireFault][] = [
  ['fails', () => refused()],
  ['is denied', () => refused('AccessDeniedException')],
  ['loses its response', () => unanswered],
  ['is followed by a crash', (shop) => followedBy(shop.crash)],
]

describe.each(WIRE_FAULTS)('even if any one AWS request %s,', (_, fault) => {
  it('a dead letter blocks the later events of its group', () =>
    atEachRequest(
      async () => {
        const shop = openWiredShop({ handler: { onDeadLetter: 'hold', maxAttempts: 2 } })
        shop.handle = (run) => run.event.key === '1' && fail(run)
        for (const key of ['1', '2']) await shop.write({ key, group: 'g' })
        return shop
      },
      (shop) => shop.consumer,
      (shop) => shop.run(HOUR),
      async (shop, match, where) => {
        shop.consumer.once(match, fault(shop))
        await shop.run(2 * HOUR)
        expect(shop.done, where).toEqual([])
        expect(await shop.listed(), where).toEqual(['1 dead', '2 parked'])
        expect(shop.deadLetters.depth().visible, where).toBeGreaterThan(0)
      },
    ))

  it('the events blocked by a dead letter run in order after the redrive', () =>
    atEachRequest(
      async () => {
        const shop = await held([1, 2], { handler: { onDeadLetter: 'hold', maxAttempts: 1 } })
        await redrive(shop.system, shop.head)
        await shop.write({ key: '3', group: 'g' })
        return shop
      },
      (shop) => shop.consumer,
      (shop) => shop.run(HOUR),
      async (shop, match, where) => {
        shop.consumer.once(match, fault(shop))
        await shop.run(2 * HOUR)
        expect([...new Set(shop.done)], where).toEqual(['pay 1', 'pay 2', 'pay 3'])
        expect(shop.done, where).toEqual(shop.done.toSorted())
        expect(await shop.listed(), where).toEqual([])
        expect(shop.search('secret-2'), where).toEqual(['outbox'])
      },
    ))
})

it("an unblocked group's backlog continues in a later invocation if Lambda runs out of time", async () => {
  const shop = await held([1, 2, 3, 4])
  shop.handle = () => shop.skip(25_000)
  await redrive(shop.system, shop.head)
  await shop.deliver()
  expect(shop.done.length).toBeLessThan(4)
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 4'])
})

it('the ledger items of a blocked group never expire', async () => {
  const shop = await held()
  const now = shop.clock.now() / 1000
  for (const { pk, sk, expires } of shop.rows.items())
    if (Number(expires?.N) < now + 3650 * 86_400) shop.rows.delete(pk?.S ?? '', sk?.S)
  await shop.order([4], 'g')
  await redrive(shop.system, shop.head)
  await shop.run(HOUR)
  expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 4'])
})

it('a duplicate of a blocked event is dropped, even with a different MessageGroupId', async () => {
  const shop = await held()
  const row = shop.outboxRows.items().find(({ id, body }) => id?.S === shop.ids[1] && body !== undefined)
  shop.duplicate(shop.ids[1])
  shop.send(row?.['body']?.S ?? '', 'another group')
  await shop.run(MINUTE)
  expect(shop.runs).toMatchObject([])
  expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  await redrive(shop.system, shop.head)
  await shop.run(HOUR)
  expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3'])
})

it("an event that `forget` erases at the last moment is not saved in a blocked group's backlog", async () => {
  const shop = await held([1])
  const erase = () => forget(shop.direct, { source: 'shop', key: '2' }, { ...ANN, undelivered: true })
  shop.consumer.once(asks('TransactWriteItems', '! letter'), precededBy(erase))
  await shop.order([2, 3], 'g')
  expect(shop.inTables('secret-2')).toEqual([])
  expect(await shop.listed()).toEqual(['1 dead', '3 parked'])
})

it('a dead letter keeps blocking its group even if its ledger row is deleted', async () => {
  const shop = await held([1, 2])
  shop.rows.delete(shop.ids[0], 'c/pay')
  await shop.order([3], 'g')
  await shop.run(HOUR)
  expect(shop.runs).toEqual([])
  expect(await shop.listed()).toEqual(['1 unknown', '2 parked', '3 parked'])
})

describe('the DLQ message of a blocked group', () => {
  const copiesAfter = async (shop: WiredShop, ms: number, key: number): Promise<number> => {
    shop.deadLetters.purge()
    shop.skip(ms)
    await shop.order([key], 'g')
    return shop.deadLetters.depth().visible
  }

  it('is resent at most once an hour as new events of the group arrive, if it was purged', async () => {
    const shop = await held([1])
    const counts = []
    for (const [n, minutes] of [50, 20, 50, 20].entries()) counts.push(await copiesAfter(shop, minutes * MINUTE, n + 2))
    expect(counts).toEqual([0, 1, 0, 1])
  })

  it("is resent on the group's next event if the weekly resend failed", async () => {
    const shop = await held([1])
    const end = shop.consumer.always(asks('SendMessage'), refused())
    expect(await copiesAfter(shop, 8 * DAY, 2)).toBe(0)
    end()
    expect(await copiesAfter(shop, MINUTE, 3)).toBe(1)
  })
})

describe('discarding a dead letter that blocks its group', () => {
  it('unblocks every affected group if one command discards several dead letters', async () => {
    const shop = openWiredShop(HOLDING)
    await shop.order(['a1', 'a2'], 'a')
    await shop.order(['b1', 'b2'], 'b')
    shop.fix()
    await discard(shop.system, { ...ALL, ...WHY })
    await shop.run()
    expect(shop.done.sort()).toEqual(['pay a2', 'pay b2'])
  })

  it('does not run a blocked event that the same command discards', async () => {
    const shop = await held()
    await discard(shop.system, { ...WHY, select: { ids: shop.ids.slice(0, 2) } })
    await shop.run()
    expect(shop.runs).toEqual(['pay 3'])
    expect(await shop.listed()).toEqual([])
  })

  it.each([
    ['the batch entry', entriesRefused],
    ['the request', refused()],
  ])('throws if SQS rejects %s that would resume the group', async (_, fault) => {
    const shop = await held()
    shop.operator.once(asks('SendMessage'), fault)
    await expect(discard(shop.system, shop.head)).rejects.toThrow()
    expect(await shop.listed()).toEqual(['2 parked', '3 parked'])
  })

  it('sends no SQS message in a dry run', async () => {
    const shop = await held()
    await discard(shop.system, { ...shop.head, dryRun: true })
    expect(shop.queue.depth().visible).toEqual(0)
    expect(await shop.listed()).toEqual(['1 dead', '2 parked', '3 parked'])
  })
})

it('discarding a blocked event does not rerun the dead letter ahead of it', async () => {
  const shop = await held()
  await discard(shop.system, { ...WHY, select: { ids: [shop.ids[1]] } })
  expect(shop.queue.depth().visible).toBe(0)
  await shop.run(HOUR)
  expect(shop.runs).toEqual([])
  expect(await shop.listed()).toEqual(['1 dead', '3 parked'])
})

it('`replay --missing` skips dead letters and the events that they block', async () => {
  const shop = await held()
  const options = { ...ANN, source: 'shop', group: 'g', consumer: 'c', handlers: ['c/pay'], missing: true }
  expect(await replay(shop.system, options)).toMatchObject({ replayed: 0, left: 3 })
})

it('an event that arrives under two MessageGroupIds is either blocked or handled, never both', () =>
  atEachRequest(
    async () => {
      const shop = openWiredShop({ handler: { onDeadLetter: 'hold', maxAttempts: 2 } })
      await shop.order([1], 'g')
      await shop.run(HOUR)
      await shop.write({ key: '2', group: 'g' })
      const row = shop.outboxRows.items().find(({ body }) => body?.S?.includes('secret-2'))
      shop.send(row?.['body']?.S ?? '', 'another group')
      await shop.deliver()
      shop.skip(MINUTE)
      shop.handle = ({ ctx }) => ctx.commit([])
      return shop
    },
    (shop) => shop.consumer,
    (shop) => shop.deliver(),
    async (shop, match, where) => {
      const before = shop.runs.length
      let isParked = false
      const comeInGroup = async (): Promise<void> => {
        shop.deploy()
        await shop.relayPending()
        await shop.deliver()
        isParked = (await shop.listed()).length === 2
      }
      shop.consumer.once(match, precededBy(comeInGroup))
      await shop.deliver()
      await shop.run(HOUR)
      const runs = isParked ? [] : ['pay 2']
      expect(shop.runs.slice(before), where).toEqual(runs)
      expect(shop.done, where).toEqual(runs)
    },
  ))

it('a blocked event moves to the end of its group when discarded and then replayed', async () => {
  const shop = await held()
  await discard(shop.system, { ...WHY, select: { ids: [shop.ids[1]] } })
  const row = shop.outboxRows.items().find(({ body }) => body?.S?.includes('secret-2'))
  const replayed = encodeRerun({ round: shop.clock.now() + 1, handlers: ['c/pay'] })
  shop.queue.accept({
    MessageBody: row?.['body']?.S ?? '',
    MessageGroupId: 'shop/g',
    MessageDeduplicationId: 'replayed',
    MessageAttributes: { [RERUN_ATTRIBUTE]: { DataType: 'String', StringValue: replayed } },
  })
  await shop.run()
  await redrive(shop.system, shop.head)
  await shop.run(HOUR)
  expect(shop.runs).toEqual(['pay 1', 'pay 3', 'pay 2'])
})
