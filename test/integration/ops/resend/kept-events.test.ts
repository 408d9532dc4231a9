import { describe, expect, it } from 'vitest'
import { type HandlerOptions, on, retryLater } from '../../../../src/consumer/index.ts'
import {
  discard,
  type OutboxSystem,
  pause,
  readStatus,
  redrive,
  replay,
  resume,
  verify,
} from '../../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, followedBy, nth, refused } from '../../../support/faults/wire.ts'
import { otherDestination, passDays, queueOf, sweep } from '../../../support/setups/aging-shop.ts'
import { suggestedIn, typeIn } from '../../../support/setups/wired-cli.ts'
import { ANN, openWiredShop, openWorkingShop, WHY, type WiredShop } from '../../../support/setups/wired-shop.ts'
import { upTo } from '../../../support/up-to.ts'

const REPAIR = 'verify --after-seconds 0 --repair'
const missingFor = (handler: string): string => `replay --missing --source shop --handler c/${handler}`
const MISSING = { source: 'shop', handlers: ['c/pay'], missing: true, onEstimate: () => true, ...ANN }
const REPAIRING = { afterSeconds: 0, repair: ANN, onEstimate: () => true }

/** A shop whose handlers are not `replayable`, and have run once. */
async function openShop(options: Parameters<typeof openWiredShop>[0] = {}): Promise<WiredShop> {
  const handler = { replayable: false, ...options.handler }
  const shop = await openWorkingShop({ ...options, handler }, { source: 'setup' })
  await shop.run(HOUR)
  shop.done.length = 0
  return shop
}

/** Purges the queue while it has these events. Each is given as `group/key`. */
async function lose(shop: WiredShop, ...events: readonly string[]): Promise<void> {
  for (const key of events) await shop.write({ key, group: key.split('/')[0] })
  await shop.relayPending()
  shop.queue.purge()
}

async function typeAndRun(shop: WiredShop, line: string) {
  const ran = await typeIn(shop, line)
  shop.done.length = 0
  await shop.run(HOUR)
  return { ...ran, done: shop.done.toSorted((a, b) => a.split('/')[0]?.localeCompare(b.split('/')[0] ?? '') ?? 0) }
}

describe('after `pay` was renamed to `charge`', () => {
  async function openRenamed(handler: HandlerOptions = {}, pay: WiredShop['handle'] = () => {}): Promise<WiredShop> {
    const shop = await openShop({ handler, ignore: ['paid'] })
    shop.handle = pay
    await shop.order(['a/1', 'a/2'], 'a')
    shop.fix()
    shop.skip(HOUR)
    shop.deploy({ names: ['charge'] })
    await shop.order(['new'])
    await shop.run(HOUR)
    await lose(shop, 'b/1')
    return shop
  }

  it('`replay --missing` keeps what `pay` has finished, and `--force` sends it', async () => {
    const shop = await openRenamed()
    const kept = await typeAndRun(shop, `${missingFor('charge')} --yes`)
    expect(kept).toMatchObject({ code: 1, done: ['charge b/1'] })
    expect(kept.words).toMatch(/2 left out: 2 may repeat.*add --force.*c\/pay has already handled 2 events/)
    expect(await typeAndRun(shop, `${missingFor('charge')} --out-of-order --yes`)).toMatchObject({ code: 1, done: [] })

    const forced = await typeAndRun(shop, `${missingFor('charge')} --force --yes`)
    expect(forced).toMatchObject({ code: 0, done: ['charge a/1', 'charge a/2'] })
  })

  it('naming such an event does not send it', async () => {
    const shop = await openRenamed()
    const kept = await typeAndRun(shop, 'replay shop a/2 b/1 --missing --handler c/charge --yes')
    expect(kept).toMatchObject({ code: 1, done: ['charge b/1'], words: expect.stringContaining('add --force') })
  })

  it('it is kept if no version of `pay` has stored its handlers', async () => {
    const shop = await openShop()
    await shop.order([1])
    for (const { pk, sk, firstSeen } of shop.rows.items()) if (firstSeen) shop.rows.delete(pk?.S ?? '', sk?.S ?? '')
    shop.skip(HOUR)
    shop.deploy({ names: ['charge'] })
    await shop.order([2])
    const result = await replay(shop.system, { ...MISSING, handlers: ['c/charge'] })
    expect(result).toMatchObject({ replayed: 0, leftBecause: { 'may-repeat': 1 } })
  })

  it.each([
    ['gets the events', undefined, { code: 0, done: ['charge a/1', 'charge a/2', 'charge b/1'] }],
    ['does not get those with follow-up events', 'paid', { code: 1, done: ['charge b/1'] }],
  ])('a `replayable` handler %s', async (_, type, expected) => {
    const events = type === undefined ? [] : [{ source: 'books', type, data: {} }]
    const shop = await openRenamed({ replayable: true }, ({ ctx }) => ctx.commit([], { events }))
    expect(await typeAndRun(shop, `${missingFor('charge')} --yes`)).toMatchObject(expected)
  })

  it('a `replayable` handler does not get an event for which `pay` has saved pages', async () => {
    const shop = await openRenamed({ replayable: true }, ({ ctx }) => ctx.commit([], { next: !ctx.cursor && 1 }))
    expect(await typeAndRun(shop, `${missingFor('charge')} --yes`)).toMatchObject({ code: 1, done: ['charge b/1'] })
  })

  it('an event that `pay` has missed is kept if `pay` has finished a later one', async () => {
    const shop = await openShop()
    await lose(shop, 'a/1')
    await shop.order(['a/2'], 'a')
    shop.deploy({ names: ['charge'] })
    await shop.order(['new'])
    const result = await replay(shop.system, { ...MISSING, handlers: ['c/charge'] })
    expect(result).toMatchObject({ replayed: 0, leftBecause: { overtaken: 2 } })
  })

  it('`verify --repair` keeps a retry that the other name has finished, and only `--also` sends it', async () => {
    const shop = await openShop({ handler: { maxAttempts: 5 } })
    shop.failOnly('pay 1')
    await shop.order([1])
    shop.queue.purge()
    shop.fix()
    shop.deploy({ names: ['charge'] })
    await replay(shop.system, { ...MISSING, handlers: ['c/charge'], force: true })
    await shop.run(HOUR)
    expect(shop.done).toEqual(['charge 1'])
    shop.deploy()
    await shop.order([2])
    await shop.run(HOUR)

    const kept = await typeAndRun(shop, `${REPAIR} --yes`)
    expect(kept).toMatchObject({ code: 1, done: [], words: expect.stringMatching(/accept the loss.*add --force/) })
    expect(await typeAndRun(shop, `${REPAIR} --force --yes`)).toMatchObject({ code: 1, done: [] })
    expect(await typeAndRun(shop, `${REPAIR} --force --also c/pay --yes`)).toMatchObject({ code: 0, done: ['pay 1'] })
  })
})

describe.each([REPAIR, missingFor('pay')])('event 2 of a group was purged, and `%s`', (command) => {
  const LATER_EVENT: Record<string, (shop: WiredShop) => Promise<unknown>> = {
    'is handled': (shop) => shop.order(['a/3'], 'a'),
    'is queued': (shop) => shop.write({ key: 'a/3', group: 'a' }).then(shop.relayPending),
    'has been paused for an hour': async (shop) => {
      await pause(shop.system, { name: 'c/pay', ...WHY })
      shop.skip(MINUTE)
      await shop.order(['a/3'], 'a')
      await shop.run(HOUR)
    },
    'has been retrying for an hour': async (shop) => {
      shop.failOnly('pay a/3')
      await shop.order(['a/3'], 'a')
      await shop.run(HOUR)
      shop.fix()
    },
  }

  it.each(Object.keys(LATER_EVENT))('keeps it if event 3 %s, and repairs the other groups', async (state) => {
    const shop = await openShop({ handler: { maxAttempts: 100 } })
    await shop.order(['a/1'], 'a')
    await lose(shop, 'a/2', 'b/1', 'b/2')
    shop.skip(HOUR)
    await LATER_EVENT[state]?.(shop)

    const [plan, kept] = [
      await typeIn(shop, `${command} --json`.replace('--missing', '--missing --scan')),
      await typeIn(shop, `${command} --yes`),
    ]
    expect(plan.out).toMatch(/"overtaken":\d/)
    expect(kept).toMatchObject({ code: 1, words: expect.stringMatching(/add --out-of-order.*later events of .*\ba\b/) })
    await resume(shop.system, { name: 'c/pay' })
    await shop.run(2 * HOUR)
    expect(shop.done.filter((run) => run.includes('a/'))).toEqual(['pay a/1', 'pay a/3'])
    expect(shop.done.filter((run) => run.includes('b/'))).toEqual(['pay b/1', 'pay b/2'])

    expect(await typeAndRun(shop, `${command} --force --yes`)).toMatchObject({ code: 1, done: [] })
    expect(await typeAndRun(shop, `${command} --out-of-order --yes`)).toMatchObject({ code: 0, done: ['pay a/2'] })
  })

  it('keeps the lost events behind it too', async () => {
    const shop = await openShop()
    await lose(shop, 'a/2')
    await shop.order(['a/3'], 'a')
    await lose(shop, ...upTo(30).map((n) => `a/${n + 3}`))
    expect(await typeAndRun(shop, `${command} --yes`)).toMatchObject({ code: 1, done: [] })
  })

  it.each([
    ['holds the group', false],
    ['was redriven, and purged too', true],
  ])('keeps it if event 3 is a dead letter that %s', async (_, isRedriven) => {
    const shop = await openShop()
    await lose(shop, 'a/2')
    shop.failOnly('pay a/3')
    await shop.order(['a/3'], 'a')
    shop.fix()
    if (isRedriven) await redrive(shop.system, { select: { all: true }, ...ANN })
    shop.queue.purge()
    shop.skip(HOUR)

    const { code, words, done } = await typeAndRun(shop, `${command} --yes`)
    expect({ code, words }).toEqual({ code: 1, words: expect.stringContaining('add --out-of-order') })
    expect(done).not.toContain('pay a/2')
  })

  it('keeps it if event 3 is queued, and the queue cannot be counted', async () => {
    const shop = await openShop()
    await lose(shop, 'a/2')
    await LATER_EVENT['is queued']?.(shop)
    shop.skip(MINUTE)
    shop.operator.always(asks('GetQueueAttributes', 'ApproximateNumberOfMessagesDelayed'), refused())
    expect(await typeAndRun(shop, `${command} --yes`)).toMatchObject({ code: 1, done: ['pay a/3'] })
  })

  it.each([
    ['was purged too', {}, (shop: WiredShop) => lose(shop, 'a/3'), ['pay a/2', 'pay a/3']],
    ['is handled, but the queue is a standard one', { fifo: false }, LATER_EVENT['is handled'], ['pay a/2']],
    [
      'is handled, but the handler is replayable',
      { handler: { replayable: true } },
      LATER_EVENT['is handled'],
      ['pay a/2'],
    ],
  ])('control: sends it if event 3 %s', async (_, options, happen, done) => {
    const shop = await openShop(options)
    await lose(shop, 'a/2')
    await happen?.(shop)
    expect(await typeAndRun(shop, `${command} --yes`)).toMatchObject({ code: 0, done })
  })

  it("control: sends both if event 3 was purged too, and the queue has only the command's own messages", async () => {
    const shop = await openShop()
    for (const n of upTo(30)) await shop.write({ key: `ungrouped/${n}` })
    await lose(shop, 'a/2', 'a/3')
    const { code, done } = await typeAndRun(shop, `${command} --yes`)
    expect([code, done.filter((run) => run.includes('a/'))]).toEqual([0, ['pay a/2', 'pay a/3']])
  })

  it('control: sends both if event 3 was purged during its retries', async () => {
    const shop = await openShop({ handler: { maxAttempts: 100 } })
    await lose(shop, 'a/2')
    shop.failOnly('pay a/3')
    await shop.order(['a/3'], 'a')
    shop.queue.purge()
    shop.fix()
    shop.skip(MINUTE)
    expect(await typeAndRun(shop, `${command} --yes`)).toMatchObject({ code: 0, done: ['pay a/2', 'pay a/3'] })
  })
})

it('a named event is kept if the handler has begun a later one that the replay does not send', async () => {
  const shop = await openShop({ handler: { maxAttempts: 100 } })
  await lose(shop, 'a/2')
  shop.failOnly('pay a/3')
  await shop.order(['a/3'], 'a')
  shop.queue.purge()
  shop.fix()
  shop.skip(HOUR)
  const typeNamed = (keys: string) => typeAndRun(shop, `replay shop ${keys} --missing --handler c/pay --yes`)
  expect(await typeNamed('a/2')).toMatchObject({ code: 1, done: [] })
  expect(await typeNamed('a/2 a/3')).toMatchObject({ code: 0, done: ['pay a/2', 'pay a/3'] })
})

it('a backfill keeps an event if a later one is queued for the retry of another handler', async () => {
  const shop = await openShop({ handler: { maxAttempts: 100 } })
  await shop.order(['a/1'], 'a')
  shop.handle = ({ event }) => event.key === 'a/2' && Promise.reject(retryLater({ seconds: 36_000 }))
  await shop.order(['a/2'], 'a')
  shop.skip(HOUR)
  shop.deploy({ names: ['pay', 'total'] })
  await shop.write({ source: 'setup' })
  await shop.run()
  const result = await replay(shop.system, { ...MISSING, handlers: ['c/total'] })
  expect(result).toMatchObject({ replayed: 0, leftBecause: { overtaken: 2 } })
})

describe('a later event that no handler has begun', () => {
  it.each([
    ['may be queued if it is younger than the oldest message', async () => 3 * HOUR, 0],
    ['may be queued if it is four minutes older than that', async () => 2 * HOUR - 4 * MINUTE, 0],
    ['is lost if it is six minutes older', async () => 2 * HOUR - 6 * MINUTE, 2],
    ['may be queued if the age cannot be read', () => Promise.reject(new Error('denied')), 0],
  ])('%s', async (_, readOldestMessage, sent) => {
    const shop = await openShop()
    await lose(shop, 'a/1', 'a/2')
    shop.skip(2 * HOUR)
    shop.send('another message')
    const system: OutboxSystem = { ...shop.system, readOldestMessage }
    expect(await verify(system, { ...REPAIRING, dryRun: true })).toMatchObject({ planned: { repaired: sent } })
    expect(await replay(system, MISSING)).toMatchObject({ replayed: sent })
  })

  it.each([
    ['may be queued on AWS if it is a minute old, although SQS counts no message', MINUTE, 0],
    ['is lost if it is three minutes old, and SQS counts no message', 3 * MINUTE, 2],
  ])('%s', async (_, ageMs, sent) => {
    const shop = await openShop({ sqsEndpoint: 'https://sqs.invalid' })
    await lose(shop, 'a/1', 'a/2')
    shop.skip(ageMs)
    expect(await verify(shop.system, { ...REPAIRING, dryRun: true })).toMatchObject({ planned: { repaired: sent } })
    expect(await replay(shop.system, MISSING)).toMatchObject({ replayed: sent })
  })

  it.each([
    ['is not overtaken on AWS while CloudWatch has no datapoint', async () => undefined],
    ['is not overtaken on AWS if nothing reads the age', undefined],
  ])('%s', async (_, readOldestMessage) => {
    const shop = await openShop({ sqsEndpoint: 'https://sqs.invalid' })
    await lose(shop, 'a/1', 'b/1')
    await shop.write({ key: 'a/2', group: 'a' })
    await shop.relayPending()
    shop.skip(HOUR)
    const system: OutboxSystem = { ...shop.system, ...(readOldestMessage && { readOldestMessage }) }

    expect(await verify(system, REPAIRING)).toMatchObject({ repaired: 1, unrepaired: { overtaken: 2 } })
    expect(await replay(system, MISSING)).toMatchObject({ leftBecause: { overtaken: 2 } })
    await shop.run(HOUR)
    expect(shop.done.sort()).toEqual(['pay a/2', 'pay b/1'])
  })

  it('stops a long replay of its group if it arrives meanwhile', async () => {
    const shop = await openShop()
    await lose(shop, ...upTo(6).map((n) => `a/${n}`))
    const arrive = () => shop.write({ key: 'live', group: 'a' }).then(shop.relayPending)
    shop.operator.once(nth(3, asks('SendMessage')), followedBy(arrive))
    expect(await replay(shop.system, { ...MISSING, perSecond: 1 })).toMatchObject({ leftBecause: { overtaken: 3 } })
  })

  it('stops the repair if it cannot be read', async () => {
    const shop = await openShop()
    await lose(shop, 'a/1')
    shop.operator.always(asks('Query', 'G#shop/a'), refused())
    await expect(verify(shop.system, REPAIRING)).rejects.toThrow()
    expect(shop.queue.depth().visible).toBe(0)
  })
})

describe('a later event that only another handler takes', () => {
  const CONTINUES = { onDeadLetter: 'continue' } as const

  it.each([
    ['keeps the event in `verify --repair`', {}, {}, 0],
    ["does not if that handler says 'continue'", {}, CONTINUES, 1],
    ["does not if the event's handler says 'continue'", CONTINUES, {}, 1],
  ])('%s, and never in `replay --missing`', async (_, ofPay, ofShip, repaired) => {
    const handlers = [on('order.placed', 'pay', () => {}, ofPay), on('order.paid', 'ship', () => {}, ofShip)]
    const shop = await openShop({ handlers })
    await lose(shop, 'a/1')
    await shop.write({ type: 'order.paid', group: 'a' })
    await shop.run()
    const { planned, overtaken = [] } = await verify(shop.system, { ...REPAIRING, dryRun: true })
    expect([planned?.repaired, overtaken.length]).toEqual([repaired, repaired])
    expect(await replay(shop.system, MISSING)).toMatchObject({ replayed: 1, left: 0 })
  })

  it("keeps the event too if the event's own handler has declined it", async () => {
    const pay = on(['order.placed', 'order.paid'], 'pay', () => {}, { when: ({ type }) => type === 'order.placed' })
    const shop = await openShop({ handlers: [pay, on('order.paid', 'ship', () => {})] })
    await lose(shop, 'a/1')
    await shop.write({ type: 'order.paid', group: 'a' })
    await shop.run()
    expect(await verify(shop.system, REPAIRING)).toMatchObject({ repaired: 0, unrepaired: { overtaken: 1 } })
    expect(await replay(shop.system, MISSING)).toMatchObject({ replayed: 1 })
  })

  it("control: is not reported with 'continue' if it is lost too", async () => {
    const handlers = [on('order.placed', 'pay', () => {}), on('order.paid', 'ship', () => {}, CONTINUES)]
    const shop = await openShop({ handlers })
    await shop.write({ group: 'a' })
    await shop.write({ type: 'order.paid', group: 'a' })
    await lose(shop)
    const { planned, overtaken } = await verify(shop.system, { ...REPAIRING, dryRun: true })
    expect([planned?.repaired, overtaken]).toEqual([2, undefined])
  })
})

it('`verify --repair` keeps an event whose ledger row may have expired, if the consumer has no manifest', async () => {
  const shop = await openShop()
  await shop.order(['old'])
  shop.skip(31 * DAY)
  await shop.order(['new'])
  await lose(shop, 'a/1')
  for (const { pk, sk, firstSeen, expires } of shop.rows.items())
    if (firstSeen || Number(expires?.N) * 1000 < shop.clock.now()) shop.rows.delete(pk?.S ?? '', sk?.S ?? '')

  const { code, words, done } = await typeAndRun(shop, `${REPAIR} --yes`)
  expect({ code, done }).toEqual({ code: 1, done: ['pay a/1'] })
  expect(words).toMatch(/add --force.*ledger rows of 2 events may have expired/)
})

it('`verify --repair` exits with 1 if it has sent all that it found, but could not check something', async () => {
  const shop = await openShop()
  await lose(shop, 'a/1')
  for (const { pk, sk, firstSeen } of shop.rows.items()) if (firstSeen) shop.rows.delete(pk?.S ?? '', sk?.S ?? '')
  const ran = await typeAndRun(shop, `${REPAIR} --yes`)
  expect(ran).toMatchObject({ code: 1, done: ['pay a/1'], words: expect.stringContaining('Not checked') })
})

describe('`replay --missing` for a type that the routes take only from another source', () => {
  async function openRouted(elsewhere: { readonly queueUrl?: string }): Promise<WiredShop> {
    const shop = await openShop()
    await shop.write({ key: '1' })
    const to = otherDestination(shop, { name: 'other', ...elsewhere })
    await sweep(shop, {
      routes: [
        { source: 'setup', to: queueOf(shop) },
        { source: 'shop', to },
      ],
    })
    return shop
  }
  const OTHER_QUEUE = { queueUrl: 'http://sqs.invalid/1/other.fifo' }

  it.each([`${missingFor('pay')} --force`, 'replay shop 1 --missing --handler c/pay'])(
    'keeps the event, and `%s` sends it',
    async (command) => {
      const shop = await openRouted(OTHER_QUEUE)
      const kept = await typeAndRun(shop, `${missingFor('pay')} --yes`)
      expect(kept).toMatchObject({ code: 1, done: [], words: expect.stringMatching(/1 not routed.*add --force/) })
      expect(await typeAndRun(shop, `${command} --yes`)).toMatchObject({ code: 0, done: ['pay 1'] })
    },
  )

  it('control: sends it if it was sent to the consumer before the routes changed', async () => {
    const shop = await openShop()
    await lose(shop, 'a/1')
    await sweep(shop, { routes: [{ source: 'setup', to: queueOf(shop) }] })
    expect(await typeAndRun(shop, `${missingFor('pay')} --yes`)).toMatchObject({ code: 0, done: ['pay a/1'] })
  })

  it('control: sends it if it went to a topic, which may forward it', async () => {
    expect(await typeAndRun(await openRouted({}), `${missingFor('pay')} --yes`)).toMatchObject({
      code: 0,
      done: ['pay 1'],
    })
  })
})

describe('`replay --missing` prints a command that sends the discarded events', () => {
  it.each([
    ['of different groups', 2, false, /^replay \S{36} \S{36} --handler c\/pay --missing --with-discarded$/],
    ['that later events have overtaken', 2, true, /^replay \S{36} \S{36} .* --with-discarded --out-of-order$/],
    ['of a long list', 21, false, /^replay --source shop --handler c\/pay --missing --with-discarded --scan$/],
  ])('%s', async (_, count, isOvertaken, expected) => {
    const shop = await openShop()
    const keys = upTo(count).map((n) => `g${n + 10}/1`)
    shop.failOnly(...keys.map((key) => `pay ${key}`))
    for (const key of keys) await shop.order([key], key.split('/')[0])
    await discard(shop.system, { select: { all: true }, ...WHY })
    shop.fix()
    await shop.order(['finished'], isOvertaken ? 'g11' : 'other')
    await shop.run(HOUR)

    const skipped = await typeAndRun(shop, `${missingFor('pay')} --yes`)
    expect(skipped).toMatchObject({
      code: 0,
      done: [],
      words: expect.stringContaining(`get ${count} discarded events`),
    })
    expect(suggestedIn(skipped)).toMatch(expected)
    const done = keys.map((key) => `pay ${key}`)
    expect(await typeAndRun(shop, `${suggestedIn(skipped)} --yes`)).toMatchObject({ code: 0, done })
    expect(await typeAndRun(shop, `${suggestedIn(skipped)} --yes`)).toMatchObject({ code: 0, done: [] })
  })
})

describe('a replay without a period', () => {
  it.each([
    [3, '--missing', 4, undefined],
    [
      25,
      '--missing',
      21,
      /Not checked: events delivered before \d{4}-.*have expired.*covers only the events since then/,
    ],
    [3, '--force', 4, undefined],
    [25, '--force', 21, /replayed\. It covers only the events since \d{4}-.* Older events have expired/],
  ])('on a system of %i days, with %s, sends %i events and says what it covers', async (days, flag, events, text) => {
    const shop = openWiredShop()
    shop.fix()
    for (const day of upTo(days + 1)) {
      await shop.write({ key: `${day}` })
      shop.skip(MINUTE)
      await shop.run()
      if (day <= days) await passDays(shop, 1)
    }
    shop.deploy({ names: ['pay', 'view'] })
    await shop.write({ source: 'setup' })
    await shop.run()

    const { code, out } = await typeIn(shop, `replay --source shop --handler c/view ${flag} --yes`)
    expect({ code, out }).toEqual({ code: 0, out: expect.stringMatching(`^${events} events replayed`) })
    if (text === undefined) expect(out).not.toMatch(/Not checked|expired/)
    else expect(out.replace(/\s+/g, ' ')).toMatch(text)
  })
})

describe('--force and --out-of-order', () => {
  it.each([
    ['verify --force', '--force needs'],
    ['verify --accept --reason x --out-of-order', '--out-of-order needs'],
    ['replay --source shop --handler c/pay --out-of-order', '--out-of-order needs'],
  ])('are refused in `%s`, where they would do nothing', async (line, text) => {
    expect(await typeIn(await openShop(), line)).toMatchObject({ code: 2, words: expect.stringContaining(text) })
  })

  it('are repeated in a suggested repair, but not in a check', async () => {
    const shop = await openShop()
    await lose(shop, 'a/1')
    const flags = '--repair --force --out-of-order'
    expect(suggestedIn(await typeIn(shop, `verify ${flags}`))).toBe(`verify --after-seconds 0 ${flags}`)
    expect(suggestedIn(await typeIn(shop, `verify --after-seconds 0 ${flags} --yes`))).toBe('verify --after-seconds 0')
  })

  it('are in the command that continues a replay, but do not make it another replay', async () => {
    const shop = await openShop()
    await lose(shop, 'a/1', 'a/2')
    const stop = new AbortController()
    await replay(shop.system, {
      ...MISSING,
      force: true,
      outOfOrder: true,
      signal: stop.signal,
      onSent: () => stop.abort(),
    })
    const notes = async (): Promise<string> => JSON.stringify(await readStatus(shop.system))
    expect(await notes()).toContain('--missing --force --out-of-order')

    await shop.run(DAY)
    await replay(shop.system, MISSING)
    expect(await notes()).not.toContain('is not finished')
  })
})
