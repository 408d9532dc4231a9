import { SendMessageCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { createLedger, type HandlerOptions, on, permanentError } from '../../../src/consumer/index.ts'
import { defineEvent } from '../../../src/index.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { rerunAttributes, toAttributes } from '../../../src/message/attributes.ts'
import { discard, type OutboxSystem, redrive, replay } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, followedBy, refused } from '../../support/faults/wire.ts'
import { ANN, fail, openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { upTo } from '../../support/up-to.ts'

const ALL = { ...ANN, select: { all: true } } as const
const CONTINUE = { onDeadLetter: 'continue' } as const

/** A handler that reports to the shop, as those of `names` do. */
function handler(shop: WiredShop, name: string, options: HandlerOptions = {}, type = 'order.placed') {
  return on(
    type,
    name,
    async (event, ctx) => {
      await shop.handle({ handler: name, event, ctx })
      shop.done.push(`${name} ${event.key}`)
    },
    { maxAttempts: 1, ...options },
  )
}

const doneBy = ({ done }: WiredShop, name: string): number[] =>
  done.filter((run) => run.startsWith(`${name} `)).map((run) => Number(run.split(' ')[1]))

async function expectNothingLeft(shop: WiredShop): Promise<void> {
  await shop.run(HOUR)
  expect(await shop.listed()).toEqual([])
  expect(shop.rows.items().filter(({ expires }) => Number(expires?.N) === NEVER_EXPIRES)).toEqual([])
  expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
}

/** The handlers `mail` and `ship` get the events 1, 2, … of one group. The first one dies in `mail`. */
async function openHeld(events: number, options: Parameters<typeof openWiredShop>[0] = {}) {
  const shop = openWiredShop({ names: ['mail', 'ship'], ...options })
  shop.failOnly('mail 1')
  return { shop, ids: await shop.order(upTo(events), 'g') }
}

describe('by default, a dead letter holds its group', () => {
  it('a later price waits for the redrive of an earlier one', async () => {
    const shop = openWiredShop()
    shop.failOnly('pay 2')
    await shop.order([1, 2, 3], 'tea')
    await shop.order([4], 'milk')
    expect(shop.done).toEqual(['pay 1', 'pay 4'])

    shop.fix()
    await redrive(shop.system, ALL)
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['pay 1', 'pay 4', 'pay 2', 'pay 3'])
  })

  it.each([{}, { onDeadLetter: 'hold' }] as const)('cancellations wait behind bookings with %o', async (options) => {
    const shop = openWiredShop()
    shop.deploy({ handlers: [handler(shop, 'book', options, 'booked'), handler(shop, 'cancel', options, 'canceled')] })
    shop.failOnly('book 1')
    for (const n of upTo(20)) await shop.write({ key: String(n), group: 'g', type: n <= 10 ? 'booked' : 'canceled' })
    await shop.run()
    expect(shop.done).toEqual([])

    shop.fix()
    await redrive(shop.system, ALL)
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(upTo(20).map((n) => `${n <= 10 ? 'book' : 'cancel'} ${n}`))
  })

  it("the dead event's other handlers run, and the log names who waits and the way out", async () => {
    const { shop, ids } = await openHeld(2)
    expect(shop.done).toEqual(['ship 1'])
    expect(shop.logs).toContainEqual({
      message: expect.stringContaining('the group is held'),
      eventId: ids[1],
      handler: 'c/ship',
      deadLetter: ids[0],
      heldBy: 'c/mail',
      hint: expect.stringContaining("'continue'"),
    })
  })

  it('the event after a failed commit is parked at once, although it was claimed early', async () => {
    const shop = openWiredShop()
    const Put = { TableName: shop.ledgerTable, Item: { pk: { S: 'x' }, sk: { S: 'x' } } }
    shop.handle = async ({ ctx }) => {
      await ctx.commit([{ Put: { ...Put, ConditionExpression: 'attribute_exists(pk)' } }]).catch(() => {})
      throw permanentError('no')
    }
    await shop.order([1, 2], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
    expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  })

  it('also with a group that is too long for a MessageGroupId', async () => {
    const shop = openWiredShop()
    shop.failOnly('pay 1')
    await shop.order([1, 2], `東京 ${'x'.repeat(130)}`)
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  })

  it('also if the schema rejects the event', async () => {
    const shop = openWiredShop()
    const Placed = defineEvent({ type: 'order.placed', schema: z.number() })
    shop.deploy({ handlers: [on(Placed, 'pay', () => {})] })
    await shop.write({ key: '1', group: 'g', data: 'no number' })
    await shop.write({ key: '2', group: 'g', data: 2 })
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  })
})

describe('while a group is held', () => {
  it("a new event waits, although the batch's read of the holds has failed", async () => {
    const { shop } = await openHeld(1)
    shop.consumer.once(asks('BatchGetItem', '! hold'), refused())
    await shop.order([2], 'g')
    expect(shop.done).toEqual(['ship 1'])
    expect(await shop.listed()).toEqual(['1 dead', '2 parked', '2 parked'])
  })

  it("a new event is parked at once after a handler with 'continue' has run it", async () => {
    const shop = openWiredShop()
    shop.deploy({ handlers: [handler(shop, 'mail', CONTINUE), handler(shop, 'ship')] })
    shop.failOnly('ship 1')
    await shop.order([1, 2], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
    expect(shop.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  })

  it("the dead event's other handler is retried", async () => {
    const shop = openWiredShop()
    shop.deploy({ handlers: [handler(shop, 'mail'), handler(shop, 'ship', { maxAttempts: 2 })] })
    shop.handle = (run) => run.ctx.attempt === 1 && fail(run)
    await shop.order([1], 'g')
    await shop.run(HOUR)
    expect(shop.done).toEqual(['ship 1'])
  })

  it('an older dead letter that crashes ahead of a redriven head is retried in isolation', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    const [first] = await shop.order([1], 'g')
    shop.deploy({ handler: {} })
    const [second] = await shop.order([2, 3], 'g')
    await redrive(shop.system, { ...ANN, select: { ids: [first] }, outOfOrder: true })
    await discard(shop.system, { ...WHY, select: { ids: [second] } })
    shop.handle = () => {
      shop.fix()
      return shop.crash()
    }
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 3'])
  })

  it('a message that was sent to wake a parked event does not run it before the dead letter', async () => {
    const { shop, ids } = await openHeld(2)
    const body = shop.outboxRows.items().find(({ id }) => id?.S === ids[1])?.['body']?.S ?? ''
    const rerun = { round: 0, handlers: ['c/ship'], attempts: 0, id: ids[1] }
    const MessageAttributes = toAttributes(rerunAttributes({ body, attributes: {} }, rerun))
    const message = { MessageBody: body, MessageAttributes, MessageGroupId: 'shop/g', MessageDeduplicationId: 'x' }
    await shop.direct.sqs.send(new SendMessageCommand({ QueueUrl: shop.queue.url, ...message }))
    await shop.run(HOUR)
    expect(shop.done).toEqual(['ship 1'])
  })

  it("with 'hold', the lower sequence number of another group in the same message group waits too", async () => {
    const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
    shop.failOnly('pay a')
    await shop.write({ key: 'a', group: 'a', sequence: 5 })
    await shop.write({ key: 'b', group: 'b', sequence: 1 })
    for (const key of ['a', 'b'])
      shop.send(
        shop.outboxRows.items().find(({ body }) => body?.S?.includes(`secret-${key}`))?.['body']?.S ?? '',
        'one',
      )
    await shop.deliver()
    expect(await shop.listed()).toEqual(['a dead', 'b parked'])
  })

  describe('and a consumer with the same name and ledger reads another queue,', () => {
    async function openNamesakes() {
      const shop = openWiredShop({ consumers: ['c', 'd'] })
      const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock: shop.clock })
      const deploy = (first: string, second: string): void =>
        shop.deploy({ names: [first], each: { d: { name: 'c', ledger, handlers: [handler(shop, second)] } } })
      deploy('mail', 'ship')
      shop.failOnly('mail 1')
      await shop.order([1, 2], 'g')
      return { shop, deploy }
    }

    it("that consumer's handlers go on", async () => {
      const { shop } = await openNamesakes()
      expect(shop.done).toEqual(['ship 1', 'ship 2'])
      expect(shop.rows.items().flatMap(({ sk, name }) => (sk?.S?.startsWith('! at') ? name?.S : []))).toEqual([
        'c/mail',
        'c/mail',
      ])
    })

    it('the new events of a handler that moves there wait behind its parked ones', async () => {
      const { shop, deploy } = await openNamesakes()
      deploy('other', 'mail')
      await shop.order([3], 'g')
      expect(doneBy(shop, 'mail')).toEqual([])
      expect(await shop.listed()).toEqual(expect.arrayContaining(['1 dead', '2 parked', '3 parked']))
    })

    it('a duplicate of its parked event neither runs nor stays there, although the pointer to the hold has expired', async () => {
      const { shop, deploy } = await openNamesakes()
      deploy('other', 'mail')
      for (const item of shop.rows.items()) if (item['via']) shop.rows.put({ pk: item['pk'], sk: item['sk'] } as never)
      const [MessageBody = ''] = shop.outboxRows
        .items()
        .flatMap(({ body }) => (body?.S?.includes('secret-2') ? body.S : []))
      const QueueUrl = shop.system.consumers[1]?.queueUrl
      await shop.direct.sqs.send(
        new SendMessageCommand({ QueueUrl, MessageBody, MessageGroupId: 'shop/g', MessageDeduplicationId: 'x' }),
      )
      await shop.run(MINUTE)
      expect(doneBy(shop, 'mail')).toEqual([])
      shop.consumer.requests.length = 0
      await shop.run(HOUR)
      expect(shop.consumer.requests).toEqual([])
    })
  })
})

describe("a redelivery does not rest on the batch's read of the holds", () => {
  it('if the process that had it before stores its dead letter after that read', async () => {
    const shop = openWiredShop()
    const [failing, fails] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    shop.handle = async (run) => {
      if (run.event.key !== '1') return
      failing.resolve()
      await fails.promise
      fail(run)
    }
    await shop.write({ key: '1', group: 'g' })
    await shop.relayPending()
    const late = shop.deliver()
    await failing.promise

    await shop.write({ key: '2', group: 'g' })
    await shop.relayPending()
    shop.skip(HOUR)
    shop.deploy()
    const finishLate = (): Promise<boolean> => {
      fails.resolve()
      return late
    }
    shop.consumer.once(asks('BatchGetItem', '! hold'), followedBy(finishLate))
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual(['1 dead', '2 parked'])
  })
})

describe('by default, a dead letter holds nothing', () => {
  it('on a standard queue', async () => {
    const { shop } = await openHeld(2, { fifo: false })
    expect(doneBy(shop, 'mail')).toEqual([2])
  })

  it('if no handler takes its type, or it cannot be parsed', async () => {
    const shop = openWiredShop()
    shop.fix()
    shop.send('not JSON', 'shop/g')
    await shop.write({ key: '1', group: 'g', type: 'unknown' })
    await shop.write({ key: '2', group: 'g' })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay 2'])
  })

  it('if all groups arrive under one MessageGroupId', async () => {
    const shop = openWiredShop()
    shop.failOnly('pay 1')
    for (const key of ['1', '2']) await shop.write({ key, group: key })
    for (const { body } of shop.outboxRows.items()) if (body?.S !== undefined) shop.send(body.S, 'from-a-rule')
    await shop.deliver()
    expect(shop.done).toEqual(['pay 2'])
  })

  it("for a handler with 'continue', which does not wait either", async () => {
    const shop = openWiredShop()
    shop.deploy({ handlers: [handler(shop, 'mail', CONTINUE), handler(shop, 'ship')] })
    shop.failOnly('mail 1', 'ship 2')
    await shop.order([1, 2, 3], 'g')
    expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([[2, 3], [1]])
  })
})

describe('a held group is released', () => {
  it("by a redrive of its dead letter after its handler has got 'continue'", async () => {
    const { shop, ids } = await openHeld(30, { names: ['mail'] })
    shop.deploy({ handler: CONTINUE })
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { ids: [ids[0]] } })
    await expectNothingLeft(shop)
    expect(doneBy(shop, 'mail')).toEqual(upTo(30))
  })

  it("by 'continue' and one redrive, even if that handler still fails for each event", async () => {
    const { shop, ids } = await openHeld(11)
    shop.deploy({ handlers: [handler(shop, 'mail', CONTINUE), handler(shop, 'ship')] })
    shop.handle = (run) => run.handler === 'mail' && fail(run)
    await redrive(shop.system, { ...ANN, select: { ids: [ids[0]] } })
    await shop.run()
    expect(doneBy(shop, 'ship')).toEqual(upTo(11))
    expect(await shop.listed()).toEqual(
      upTo(11)
        .map((n) => `${n} dead`)
        .sort(),
    )
  })

  it('by one discard', async () => {
    const { shop, ids } = await openHeld(11)
    await discard(shop.system, { ...WHY, select: { ids: [ids[0]] } })
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['ship 1', ...upTo(11).flatMap((n) => (n > 1 ? [`mail ${n}`, `ship ${n}`] : []))])
  })

  it('in order, if it also has older dead letters that hold nothing', async () => {
    const shop = openWiredShop({ handler: CONTINUE })
    await shop.order([1, 2], 'g')
    shop.deploy({ handler: {} })
    await shop.order([3, 4, 5], 'g')
    expect(await shop.listed()).toEqual(['1 dead', '2 dead', '3 dead', '4 parked', '5 parked'])

    shop.fix()
    await redrive(shop.system, ALL)
    await expectNothingLeft(shop)
    expect(doneBy(shop, 'pay')).toEqual(upTo(5))
  })

  it.each(['nothing', 'a discard of the last event', 'a replay of an earlier event'])(
    'without an older dead letter that has failed again, after %s',
    async (change) => {
      const shop = openWiredShop({ handler: CONTINUE })
      shop.failOnly('pay 2', 'pay 3')
      const [first, second] = await shop.order([1, 2], 'g')
      shop.deploy({ handler: {} })
      const write = (key: string): Promise<string> => shop.write({ key, group: 'g' })
      const [third, , fifth] = [await write('3'), await write('4'), await write('5')]
      await shop.relayPending()
      if (change.includes('replay'))
        await replay(shop.system, { ...ANN, events: [{ id: first }], consumer: 'c', handlers: ['c/pay'], force: true })
      await shop.run()
      if (change.includes('discard')) await discard(shop.system, { ...WHY, parked: true, select: { ids: [fifth] } })
      await redrive(shop.system, { ...ANN, select: { ids: [second] }, outOfOrder: true })
      await shop.run()
      expect(shop.runs).toEqual(['pay 1', 'pay 2', 'pay 3', 'pay 2'])

      shop.fix()
      await redrive(shop.system, { ...ANN, select: { ids: [third] }, outOfOrder: true })
      await shop.run()
      await shop.order([6], 'g')
      expect(await shop.listed()).toEqual(['2 dead'])
    },
  )

  it('only once an event that is dead in two handlers is resolved in both, but either runs first', async () => {
    const shop = openWiredShop({ names: ['mail', 'ship'] })
    await shop.order([1, 2], 'g')
    shop.fix()
    await redrive(shop.system, { ...ANN, select: { handler: 'c/ship' } })
    await shop.run()
    expect(shop.done).toEqual(['ship 1'])

    await redrive(shop.system, { ...ANN, select: { handler: 'c/mail' } })
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['ship 1', 'mail 1', 'mail 2', 'ship 2'])
  })

  it('by one discard after its handler was removed', async () => {
    const { shop } = await openHeld(4)
    shop.deploy({ names: ['ship'] })
    await discard(shop.system, { ...WHY, parked: true, select: { handler: 'c/mail' } })
    await shop.run()
    expect(shop.done).toEqual(upTo(4).map((n) => `ship ${n}`))
    await expectNothingLeft(shop)
  })

  it.each([
    ['mail', 'ship'],
    ['ship', 'mail'],
  ])('by one redrive after %s has moved to another consumer, and %s has stayed', async (moves, stays) => {
    const shop = openWiredShop({ consumers: ['c', 'd'], names: ['mail', 'ship'] })
    const ledger = createLedger({ client: shop.direct.dynamo, tableName: shop.ledgerTable, clock: shop.clock })
    const inSecond = (name: string, type?: string) => ({
      d: { name: 'c', ledger, handlers: [handler(shop, name, {}, type)], ...(type && { ignore: ['order.placed'] }) },
    })
    shop.deploy({ each: inSecond('other', 'other') })
    shop.failOnly('mail 1')
    const [id] = await shop.order(upTo(12), 'g')

    shop.deploy({ names: [stays], each: inSecond(moves) })
    shop.fix()
    const consumers = shop.system.consumers.map((one, n) => ({
      ...one,
      ledgerTable: shop.ledgerTable,
      handlers: [`c/${n === 0 ? stays : moves}`],
    }))
    const system: OutboxSystem = { ...shop.system, consumers }
    await redrive(system, { ...ANN, select: { ids: [id] } })
    await shop.run(2 * MINUTE)
    expect([doneBy(shop, 'mail'), doneBy(shop, 'ship')]).toEqual([upTo(12), upTo(12)])
    await expectNothingLeft(shop)
  })
})

it.each([
  ['groups', 10, 1],
  ['parked events', 1, 10],
])('releasing ten times the %s takes at most 11 times the requests', async (_, groups, events) => {
  const requestsFor = async (groups: number, events: number): Promise<number> => {
    const shop = openWiredShop({ names: ['mail', 'ship'] })
    shop.failOnly(...upTo(groups).map((group) => `mail ${group}-1`))
    for (const group of upTo(groups))
      await shop.order(
        upTo(events + 1).map((n) => `${group}-${n}`),
        `g${group}`,
      )
    shop.fix()
    shop.consumer.requests.length = 0
    await redrive(shop.system, ALL)
    await shop.run()
    expect(shop.done).toHaveLength(2 * groups * (events + 1))
    return shop.consumer.requests.length + shop.operator.requests.length
  }
  expect(await requestsFor(2 * groups, 5 * events)).toBeLessThanOrEqual(11 * (await requestsFor(2, 5)))
})

describe('`redrive --as` for a held group', () => {
  const rename = (shop: WiredShop, ids?: string[]) =>
    redrive(shop.system, { ...ANN, as: 'c/post', select: { handler: 'c/mail', ...(ids && { ids }) } })
  const both = (from: number, to: number): string[] =>
    upTo(to).flatMap((n) => (n >= from ? [`post ${n}`, `ship ${n}`] : []))

  it.each(['all events', 'one id'])('moves only that name, keeps the order and leaves nothing, for %s', async (how) => {
    const { shop, ids } = await openHeld(25)
    shop.deploy({ names: ['post', 'ship'] })
    await rename(shop, how === 'one id' ? [ids[0]] : undefined)
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['ship 1', 'post 1', ...both(2, 25)])
  })

  it('wakes the group when it is repeated after its messages were lost', async () => {
    const { shop } = await openHeld(3)
    shop.deploy({ names: ['post', 'ship'] })
    await rename(shop)
    shop.queue.purge()
    await rename(shop)
    await expectNothingLeft(shop)
    expect(shop.done).toEqual(['ship 1', 'post 1', ...both(2, 3)])
  })

  it.each([0, 1])('is not blocked by event %i, which stays behind because the new name has discarded it', async (n) => {
    const { shop, ids } = await openHeld(3)
    const [pk, sk] = [{ S: ids[n] ?? '' }, { S: 'c/post' }]
    const numbers = { lease: 0, attempts: 0, runs: 0, due: 0, changed: 0, round: 1, expires: NEVER_EXPIRES - 1 }
    const stored = Object.fromEntries(Object.entries(numbers).map(([name, value]) => [name, { N: String(value) }]))
    shop.rows.put({ pk, sk, ...stored, status: { S: 'done' }, closed: { S: 'discarded' }, token: { S: 't' } })
    shop.deploy({ names: ['post', 'ship'] })

    await rename(shop)
    await shop.run()
    expect(doneBy(shop, 'post')).toEqual(upTo(3).filter((key) => key !== n + 1))
    expect(doneBy(shop, 'ship')).toEqual(upTo(3))
    expect(await shop.listed()).toEqual([`${n + 1} dead`])
  })
})

describe('the DLQ gets a new copy of a dead letter that holds its group', () => {
  it('when an event is parked, if the DLQ was purged', async () => {
    const { shop } = await openHeld(1)
    shop.deadLetters.purge()
    shop.skip(HOUR)
    await shop.order([2, 3], 'g')
    expect(shop.deadLetters.depth().visible).toBe(1)
  })

  it('only once a week as long as the DLQ is not empty', async () => {
    const { shop } = await openHeld(1)
    for (const day of upTo(8)) {
      shop.skip(DAY)
      await shop.order([day + 1], 'g')
    }
    expect(shop.deadLetters.depth().visible).toBe(2)
  })
})
