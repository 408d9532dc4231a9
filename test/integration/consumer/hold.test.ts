import { randomBytes, randomUUID } from 'node:crypto'
import { describe, expect, it, vi } from 'vitest'
import { type HandleFunction, on, permanentError, retryLater } from '../../../src/consumer/index.ts'
import { NEVER_EXPIRES } from '../../../src/ledger/format/ledger-row.ts'
import { deleteStaleLetter } from '../../../src/ledger/operations/change-ledger-entry.ts'
import { toTombstone, transact } from '../../../src/ledger/store/dynamo-transactions.ts'
import { firstInHold } from '../../../src/ledger/store/hold-pages.ts'
import { runs, TRIES_ALL } from '../../model/runs.ts'
import { DAY } from '../../support/durations.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'
import { HELD_MS } from '../../support/setups/consumer-kit.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

const price = (n: number) => ({ group: 'tea', n })
const upTo = (length: number) => Array.from({ length }, (_, n) => n + 1)

/**
 * Creates a consumer with `onDeadLetter: 'hold'`. Its handler throws a permanent error for event 2 until the test calls
 * `fix`.
 */
function setup(table?: Parameters<typeof createFailureKit>[1]) {
  const prices: number[] = []
  const broken = new Set([2])
  const before = vi.fn<HandleFunction>()
  const handle: HandleFunction = async (event, ctx) => {
    await before(event, ctx)
    if (broken.has(event.sequence ?? 0)) throw permanentError('no')
    prices.push(event.sequence ?? 0)
  }
  const handler = on('order.placed', 'pay', handle, { onDeadLetter: 'hold', maxAttempts: 2 })
  const kit = createFailureKit({ handlers: [handler] }, table)
  const deliver = async (...numbers: number[]) => {
    await kit.send(...numbers.map(price))
    await kit.drain()
  }
  const fix = async (n = 2) => {
    broken.delete(n)
    await kit.redriveAll()
    await kit.drain()
  }
  const states = async () => (await kit.list('dead')).map(({ event, state }) => `${event?.sequence} ${state}`)
  const key = (n: number) => kit.key(price(n))
  const replay = async (...numbers: number[]) => {
    await kit.clock.advance(1000)
    const rerun = { round: kit.clock.now(), handlers: ['shop/pay'] }
    await kit.send(...numbers.map((n) => ({ ...price(n), rerun })))
    await kit.drain()
  }
  return { kit, prices, broken, before, handle, handler, deliver, fix, replay, states, key }
}

describeOnBoth('a group blocked by `onDeadLetter: hold`', 'ledgerTable', (open) => {
  it('later events wait until the dead letter is redriven from the DLQ', async () => {
    const { kit, prices, deliver, fix, states } = setup(await open())
    await deliver(1, 2, 3)
    await deliver(4, 3)
    expect(prices).toEqual([1])
    expect(kit.left()).toEqual(0)
    expect(await states()).toEqual(['2 dead', '3 parked', '4 parked'])
    await fix()
    await deliver(5)
    expect(prices).toEqual(upTo(5))
    expect(await states()).toEqual([])
  })

  it('an event waits and then runs, although another source has used its UUID', async () => {
    const { kit, before, deliver, fix } = setup(await open())
    const id = randomUUID()
    const deliverFrom = async (source: string) => {
      const MessageBody = JSON.stringify({ specversion: '1.0', id, source, type: 'order.placed', data: {} })
      kit.sqs.queue.accept({ MessageBody, MessageGroupId: 'tea', MessageDeduplicationId: source })
      await kit.drain()
    }
    const sources = () => before.mock.calls.map(([event]) => event.source)

    await deliverFrom('first')
    await deliver(2)
    await deliverFrom('second')
    expect(sources()).toEqual(['first', 'test'])
    expect(kit.left()).toBe(0)

    await fix()
    expect(sources()).toEqual(['first', 'test', 'test', 'second'])
    expect(await kit.list('dead')).toEqual([])
  })

  it('new and replayed events wait, and run in arrival order after the redrive', async () => {
    const { prices, deliver, fix, replay, states } = setup(await open())
    await deliver(1, 2, 3)
    await replay(1, 2, 2, 3)
    await deliver(4)
    await fix()
    expect(prices).toEqual([1, 2, 3, 1, 2, 3, 4])
    expect(await states()).toEqual([])
  })
})

describe('a pending replay of a dead letter that blocks its group', () => {
  it('causes no second run after the redrive if no other event is waiting', async () => {
    const { prices, deliver, fix, replay } = setup()
    await deliver(2)
    await replay(2)
    await fix()
    expect(prices).toEqual([2])
  })

  it('is dropped when the dead letter is discarded', async () => {
    const { kit, prices, deliver, replay, states, key } = setup()
    await deliver(1, 2)
    await replay(1, 2)
    await kit.discard(key(2))
    await deliver(3)
    expect(prices).toEqual([1, 1, 3])
    expect(await states()).toEqual([])
  })

  it('survives the cleanup of stale messages in the ledger', async () => {
    const { kit, prices, broken, deliver, replay, states, key } = setup()
    await deliver(1, 2)
    await replay(1, 2)
    kit.wire.around = (_, send) =>
      send().finally(async () => {
        for (const handling of await kit.letters(key(2))) await deleteStaleLetter(handling)
      })
    broken.delete(2)
    broken.add(1)
    await kit.redriveAll()
    await kit.drain()
    expect(prices).toEqual([1, 2])
    expect(await states()).toEqual(['1 dead', '2 parked'])
  })
})

describe('when a dead letter blocks its group', () => {
  it('other groups and other handlers keep running', async () => {
    const { kit, prices, handler, deliver } = setup()
    const mail = vi.fn()
    kit.deploy({ handlers: [handler, on('order.placed', 'mail', mail)] })
    await deliver(2, 3)
    await kit.send({ group: 'milk', n: 7 })
    await kit.drain()
    expect(prices).toEqual([7])
    expect(mail.mock.calls.length).toEqual(3)
  })

  it('the group is blocked again if a waiting event is dead-lettered after the redrive', async () => {
    const { kit, prices, broken, before, deliver, fix, states } = setup()
    broken.add(4)
    await deliver(...upTo(5))
    await fix(0)
    expect(prices).toEqual([1])
    before.mockResolvedValueOnce(0).mockRejectedValueOnce(retryLater()).mockRejectedValueOnce(new Error('once'))
    await fix(2)
    expect(await states()).toEqual(['4 dead', '5 parked'])
    await fix(4)
    expect(prices).toEqual(upTo(5))
    expect(
      kit.fake
        .table('ledger')
        .items()
        .filter(({ expires }) => Number(expires?.N) === NEVER_EXPIRES),
    ).toEqual([])
  })

  it('a duplicate of an event that was already handled is dropped instead of waiting', async () => {
    const { kit, prices, broken, deliver, key } = setup()
    await deliver(1, 2, 1, 3)
    await kit.clock.advance(40 * DAY)
    broken.clear()
    await kit.sendLetter(key(2), 1)
    await kit.drain()
    expect(prices).toEqual([1, 2, 3])
  })

  it('a waiting message too large for one DynamoDB item still runs after the redrive', async () => {
    const { kit, before, deliver, fix } = setup()
    const data = randomBytes(700_000).toString('base64')
    await deliver(2)
    await kit.send({ ...price(3), data })
    await kit.drain()
    expect(await kit.list('dead')).toMatchObject([{ parts: 1 }, { parts: 2 }])
    await fix()
    expect(before.mock.lastCall?.[0].data === data).toBe(true)
  })

  it('a later event that `forget` has erased is dropped instead of waiting', async () => {
    const { kit, deliver, states, key } = setup()
    await transact(kit.table, toTombstone(key(3).id, kit.clock.now()))
    await deliver(2, 3, 4)
    expect(await states()).toEqual(['2 dead', '4 parked'])
  })

  it('the group resumes with the first waiting event after the dead letter is discarded', async () => {
    const { kit, prices, deliver, states, key } = setup()
    await deliver(1, 2, 3, 4)
    const { hold = '' } = (await kit.rowOf(key(2))) ?? {}
    await kit.discard(key(2))
    expect(await states()).toEqual(['3 parked', '4 parked'])
    expect(await firstInHold(kit.table, hold)).toMatchObject(key(3))
    await kit.sendLetter(key(3), 0)
    await kit.redriveAll()
    await kit.drain()
    expect(prices).toEqual([1, 3, 4])
    expect(await states()).toEqual([])
  })

  it("the group stays blocked even if the dead letter's ledger row is deleted", async () => {
    const { kit, prices, broken, deliver, fix, states, key } = setup()
    await deliver(2, 3)
    kit.fake.table('ledger').delete(key(2).id, key(2).name)
    broken.clear()
    await deliver(4)
    expect(prices).toEqual([])
    expect(await states()).toEqual(['2 unknown', '3 parked', '4 parked'])
    await fix()
    expect(prices).toEqual([2, 3, 4])
  })

  it("the group's events follow the redrive after the handler has got `onDeadLetter: continue`", async () => {
    const { kit, prices, handle, deliver, fix, states } = setup()
    await deliver(2, 3)
    kit.deploy({ handlers: [on('order.placed', 'pay', handle, { onDeadLetter: 'continue' })] })
    await fix()
    expect(prices).toEqual([2, 3])
    kit.deploy()
    await deliver(4)
    expect(prices).toEqual([2, 3, 4])
    expect(await states()).toEqual([])
  })

  it('a waiting event is dead-lettered if it keeps crashing the process after the redrive', async () => {
    const { kit, broken, before, deliver, states } = setup()
    await deliver(2, 3, 4)
    broken.clear()
    await kit.redriveAll()
    for (let n = 0; n < 10; n++) {
      const crash = Promise.withResolvers<void>()
      before.mockImplementation(({ sequence }) => sequence === 3 && new Promise(() => crash.resolve()))
      await Promise.race([kit.invoke(), crash.promise])
      await kit.clock.advance(HELD_MS)
    }
    expect(kit.left()).toEqual(0)
    expect(await states()).toEqual(['3 dead', '4 parked'])
  })

  it("an expired DLQ message is resent when the group's next event arrives", async () => {
    const { kit, deliver } = setup()
    await deliver(2, 3)
    await kit.clock.advance(15 * DAY)
    kit.sqs.deadLetters.purge()
    await deliver(4)
    await kit.clock.advance(DAY)
    await deliver(5)
    expect(kit.deadLetters()).toMatchObject([{ rerun: { round: 1, reason: 'no' } }])
  })

  it.each(['before', 'after'])(
    'the events stay in order if the process crashes %s any single request',
    async (when) => {
      for (let at = 1, isReached = true; isReached; at += TRIES_ALL ? 1 : 11) {
        const { kit, prices, broken, states } = setup()
        const crash = Promise.withResolvers<'crash'>()
        isReached = false
        kit.wire.around = async (_, send) => {
          if (kit.wire.requests.length !== at) return send()
          if (when === 'after') await send()
          return new Promise(() => crash.resolve('crash'))
        }
        const drain = async () => {
          if (isReached) return kit.drain()
          isReached = (await Promise.race([kit.drain(), crash.promise])) === 'crash'
          kit.deploy()
          await kit.drain()
        }
        await kit.send(...upTo(4).map(price))
        await drain()
        broken.clear()
        await kit.redriveAll()
        await drain()
        // Without `ctx.commit`, a crash may repeat the run that it has interrupted.
        expect(
          prices.filter((one, n) => one !== prices[n - 1]),
          `at ${at}`,
        ).toEqual(upTo(4))
        expect(await states(), `at ${at}`).toEqual([])
      }
    },
  )

  it('the number of requests per event does not grow with the size of the backlog', {
    timeout: 300_000,
  }, async () => {
    const requestsEach = async (parked: number) => {
      const { kit, prices, broken, before, deliver } = setup()
      let sent = 0
      while (sent < parked) await deliver(...upTo(10).map(() => ++sent))
      broken.clear()
      before.mockImplementation(() => kit.clock.advance(200))
      await kit.redriveAll()
      const begun = kit.clock.now()
      while (prices.length < parked) {
        await kit.send(price(++sent))
        expect((await kit.invoke()).received).toBeGreaterThan(0)
      }
      await kit.drain()
      expect(prices).toEqual(upTo(sent))
      expect(kit.clock.now() - begun).toBe((sent - 1) * 200)
      return kit.wire.requests.length / sent
    }
    expect(await requestsEach(runs(5000).numRuns)).toBeLessThan(1.05 * (await requestsEach(200)))
  })
})

describe("the option `onDeadLetter: 'hold'`", () => {
  it('is rejected if misspelled, or if the handler configuration cannot support it', () => {
    const { kit, handle, handler } = setup()
    expect(() => on('a', 'b', handle, { onDeadLetter: 'park' as never })).toThrow('"continue" or "hold"')
    expect(() => kit.deploy({ handlers: [handler, on('other', 'pay', handle, { onDeadLetter: 'continue' })] })).toThrow(
      'handlers[1] needs',
    )
  })

  it('has no effect on an event without a group', async () => {
    const { kit, before } = setup()
    before.mockRejectedValue(permanentError('no'))
    await kit.send({ n: 1 })
    await kit.drain()
    expect((await kit.list('dead')).map(({ row }) => row?.hold)).toEqual([undefined])
  })

  it('dead-letters events from a standard queue, because it requires a FIFO queue', async () => {
    const { handler, prices } = setup()
    const kit = createFailureKit({ handlers: [handler], sqs: { queueName: 'plain' } })
    await kit.send(price(1))
    await kit.drain()
    expect(prices).toEqual([])
    expect(kit.deadLetters()[0]?.rerun?.reason).toEqual(expect.stringContaining('needs a FIFO queue'))
  })
})
