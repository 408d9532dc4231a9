import { describe, expect, it, vi } from 'vitest'
import {
  type ConsumerQueue,
  type HandleFunction,
  type HandlerOptions,
  on,
  processOnce,
  type RetryLaterOptions,
  retryLater,
} from '../../../src/consumer/index.ts'
import { endPause, listPauses, setPause } from '../../../src/ledger/pauses/dynamo-pauses.ts'
import { runs, volume } from '../../model/runs.ts'
import { DAY, HOUR } from '../../support/durations.ts'
import { describeOnBoth } from '../../support/services/both-dynamos.ts'
import { withoutManifests } from '../../support/services/ledger-rows.ts'
import { START } from '../../support/setups/consumer-kit.ts'
import { createFailureKit } from '../../support/setups/failure-kit.ts'

function setup(options: HandlerOptions = {}, table?: Parameters<typeof createFailureKit>[1]) {
  const pay = vi.fn<HandleFunction>()
  return { pay, kit: createFailureKit({ handlers: [on('order.placed', 'pay', pay, options)] }, table) }
}

describe('a handler that throws `retryLater` during a downstream outage', () => {
  const rideOut = async (ms: number, wait: RetryLaterOptions, groups = volume(100, 20)) => {
    const charged = new Map<unknown, unknown[]>()
    const later = retryLater(wait)
    let refused = 0
    const pay: HandleFunction = ({ group, sequence }) => {
      if (kit.clock.now() >= START + ms) return charged.set(group, [...(charged.get(group) ?? []), sequence])
      refused += 1
      throw later
    }
    const kit = createFailureKit({ handlers: [on('order.placed', 'pay', pay)] })
    // Change visibility directly on the fake queue, because SDK calls would dominate the test's run time.
    const setVisibility: ConsumerQueue['setVisibility'] = async (_, entries) =>
      entries.map((one) =>
        kit.sqs.queue.changeVisibility(one.receiptHandle, one.seconds * 1000) === 'ok' ? 'changed' : 'lost',
      )
    kit.deploy({ queue: { ...kit.options.queue, setVisibility } }, 5)
    await kit.send(
      ...Array.from({ length: 10 * groups }, (_, n) => ({ group: `g${n % groups}`, n: Math.floor(n / groups) + 1 })),
    )
    while (kit.counts.get('handled') !== 10 * groups && kit.clock.now() < START + ms + DAY)
      if ((await kit.invoke()).received === 0) await kit.clock.advance(ms / volume(2000, 200))
    expect([...charged.values()]).toEqual(Array(groups).fill([1, 2, 3, 4, 5, 6, 7, 8, 9, 10]))
    expect(kit.deadLetters()).toEqual([])
    expect(kit.counts.get('failed')).toEqual(undefined)
    return { refused, lateMs: kit.clock.now() - START - ms }
  }

  it('catches up within 10 minutes after a 3-hour outage', async () => {
    const each = await rideOut(3 * HOUR, { seconds: 300 })
    const all = await rideOut(3 * HOUR, { seconds: 300, all: true })
    expect(Math.max(each.lateMs, all.lateMs)).toBeLessThan(600_000)
    expect(all.refused).toBeLessThan(each.refused / 10)
  })

  it.each([{ seconds: 60, all: true }, { seconds: 1800 }])(
    'catches up within an hour after a 3-day outage when it uses `retryLater(%o)`',
    async (wait) => {
      expect((await rideOut(3 * DAY, wait, runs(100).numRuns)).lateMs).toBeLessThan(HOUR)
    },
  )
})

describe('retryLater', () => {
  it.each([
    ['a whole number', 90, 90],
    ['zero', 0, 1],
    ['a fraction', 2.5, 2.5],
    ['a numeric string', '120', 120],
    ['a future HTTP date', new Date(START + 600_000).toUTCString(), 600],
    ['a past HTTP date', new Date(0).toUTCString(), 1],
    ['a future time as a string of epoch seconds', String(START / 1000 + 600), 600],
    ['a future time as a number of epoch seconds', START / 1000 + 600, 600],
    ['a future time as a string of epoch milliseconds', String(START + 600_000), 600],
    ['a past time as a string of epoch seconds', String(START / 1000 - 5), 1],
    ['a repeated header value such as "120, 120"', '120, 120', 120],
    ['null', null, 5],
    ['unparsable text', 'soon', 5],
    ['NaN', Number.NaN, 5],
    ['negative', -1, 1],
    ['longer than the 12-hour visibility limit of SQS', 200_000, 200_000],
  ])('delays the event without using up an attempt when `seconds` is %s', async (_, seconds, least) => {
    const { kit, pay } = setup({ maxAttempts: 1 })
    pay.mockRejectedValueOnce(retryLater({ seconds, reason: 'answered 429' }))
    await kit.send({ n: 1 })
    await kit.invoke()
    expect(await kit.list('retrying')).toMatchObject([{ state: 'waiting', row: { failure: 'answered 429' } }])
    await kit.drain(3 * DAY)
    expect(pay.mock.calls.map(([, { attempt }]) => attempt)).toEqual([1, 1])
    expect((kit.clock.now() - START) / 1000).toSatisfy((waited) => waited >= least && waited <= least * 1.2 + 1)
  })

  it.each([{ seconds: {} }, { seconds: 1e8 }, { all: 1 }, { second: 5 }, 30])(
    'rejects the invalid argument %o',
    (bad) => {
      expect(() => retryLater(bad as never)).toThrow(/^retryLater/)
    },
  )

  it.each(['waits', 'is paused'])(
    'dead-letters events before SQS deletes them if the handler %s indefinitely',
    async (how) => {
      const { kit, pay } = setup()
      pay.mockRejectedValue(retryLater({ seconds: 1 }))
      if (how === 'is paused') await setPause(kit.table, 'shop', { by: 'ada', since: START })
      await kit.send(...Array.from({ length: 12 }, (_, n) => ({ group: 'a', n: n + 1 })))
      await kit.drain(13 * DAY)
      expect(kit.left()).toEqual(12)
      expect(kit.deadLetters()).toEqual([])
      await kit.drain(2 * DAY)
      expect(await kit.list('dead')).toMatchObject(
        Array(12).fill({ parts: 1, row: { failure: expect.stringContaining('about to delete') } }),
      )
    },
  )

  it.each([
    [undefined, 300],
    [60, 300],
    [3600, 3600],
  ])('pauses new events after a long outage with `seconds: %s` for %i s at most', async (seconds, pauseSeconds) => {
    const { kit } = setup()
    const { clock } = kit
    const logger = { info: () => {}, warn: () => {}, error: () => {} }
    const options = { consumer: 'c', handler: 'h', clock, logger }
    const once = (eventId: string, receiveCount: number, run: () => unknown) =>
      processOnce(kit.newLedger(), { ...options, eventId, receiveCount }, run)

    // Its own delay has grown to an hour and a half.
    const waited = await once('old', 400, () => Promise.reject(retryLater({ seconds, all: true })))
    expect('due' in waited && waited.due).toBeGreaterThan(START + HOUR)
    await clock.advance(pauseSeconds * 1000 - 1)
    expect(await once('new', 1, () => 1)).toMatchObject({ status: 'later' })
    await clock.advance(1)
    expect(await once('new', 2, () => 1)).toMatchObject({ status: 'handled' })
  })

  it('pauses the handler for all events and processes when `all: true` is set', async () => {
    const { kit } = setup()
    const { clock, logger } = kit.options
    const once = (eventId: string, run: () => unknown) =>
      processOnce(
        kit.newLedger(),
        { consumer: 'c', handler: 'h', eventId, maxAttempts: 1, clock, logger } as never,
        run,
      )
    const waited = await once('a', () => Promise.reject(retryLater({ seconds: 60, all: true })))
    expect(waited).toMatchObject({ status: 'later', due: START + 66_000 })
    expect(await once('b', () => 1)).toMatchObject({ status: 'later' })
    await kit.clock.advance(66_000)
    for (const id of ['a', 'b']) expect(await once(id, () => 1)).toEqual({ status: 'handled', result: 1 })
  })
})

describeOnBoth('a pause set by an operator', 'ledgerTable', (open) => {
  it('stays in effect until the operator ends the pause', async () => {
    const { kit, pay } = setup({}, await open())
    const operator = { by: 'ada', since: START }
    await setPause(kit.table, 'shop/pay', operator)
    for (const ms of [9000, 1000]) await kit.newLedger().pauses?.extend('shop/pay', START + ms, 'event-1')
    expect(await listPauses(kit.table)).toEqual([{ name: 'shop/pay', operator, until: START + 9000 }])
    await kit.send({ n: 1 })
    await kit.drain(60_000)
    kit.wire.around = (action, send) => (action === 'BatchGetItem' ? Promise.reject(new Error('down')) : send())
    await kit.drain(600_000)
    expect(pay).not.toHaveBeenCalled()
    kit.wire.around = (_, send) => send()
    await endPause(kit.table, 'shop/pay')
    await kit.drain(360_000)
    expect(pay.mock.calls.length).toEqual(1)
    expect(await listPauses(kit.table)).toEqual([])
  })
})

it('an event that is handled at the first attempt costs two ledger writes', async () => {
  const { kit } = setup()
  for (let n = 1; n <= 20; n++) {
    await kit.send({ group: 'a', n })
    await kit.invoke()
    await kit.clock.advance(1000)
  }
  const tenEvents = ['BatchGetItem', ...Array(20).fill('BatchExecuteStatement')]
  // The UpdateItem request stores the consumer's handler manifest, which each process writes once an hour.
  // The second one lists this version, which only its very first process does.
  expect(kit.wire.requests).toEqual(['UpdateItem', ...tenEvents.toSpliced(2, 0, 'UpdateItem'), ...tenEvents])
  expect(withoutManifests(kit.fake.table('ledger').items()).map(({ openShard }) => openShard)).toEqual(
    Array(20).fill(undefined),
  )
})

describe('a retry', () => {
  const delays = async (backoff: NonNullable<HandlerOptions['backoff']>) => {
    const { kit, pay } = setup({ backoff })
    pay.mockRejectedValue(new Error('no'))
    await kit.send({ n: 1 }, { n: 2 }, { n: 3 })
    await kit.invoke()
    return (await kit.list('retrying')).map(({ row }) => ((row?.due ?? 0) - START) / 1000)
  }

  it('waits for the full `backoff.firstSeconds`, even if that exceeds the default maximum delay', async () => {
    expect(await delays({ firstSeconds: 3600 })).toEqual([3600, 3600, 3600])
  })

  it('waits a random 50 to 100 percent of the backoff delay when `jitter` is set', async () => {
    const spread = await delays({ firstSeconds: 100, jitter: true })
    expect(new Set(spread.filter((seconds) => seconds >= 50 && seconds <= 100)).size).toBe(3)
  })

  it.each([
    ['succeeds if the handler fits into a full invocation', 20, 'done'],
    ['ends in a dead letter if the handler needs more than a full invocation', 40, 'dead'],
  ])('after a Lambda timeout in the middle of a batch %s', async (_, seconds, status) => {
    const { kit, pay } = setup({ maxAttempts: 1 })
    pay.mockImplementation(async ({ sequence }, { signal }) => {
      for (let n = 0; n < (sequence === 1 ? 10 : seconds); n++) {
        await kit.clock.advance(1000)
        signal.throwIfAborted()
      }
    })
    await kit.send({ group: 'a', n: 1 }, { group: 'a', n: 2 })
    await kit.drain()
    expect(await kit.rowOf(kit.key({ group: 'a', n: 2 }))).toMatchObject({ status, runs: 2 })
  })
})
