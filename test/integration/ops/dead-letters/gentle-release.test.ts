import { describe, expect, it } from 'vitest'
import { discard, redrive } from '../../../../src/ops/index.ts'
import { HOUR, MINUTE } from '../../../support/durations.ts'
import { asks, atEachRequest, followedBy, nth, precededBy, refused } from '../../../support/faults/wire.ts'
import { lastingItems, runsOf } from '../../../support/setups/held-shop.ts'
import { typeIn } from '../../../support/setups/wired-cli.ts'
import { ANN, entriesRefused, fail, openWiredShop, WHY } from '../../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../../support/setups/wired-workers.ts'
import { upTo } from '../../../support/up-to.ts'

const NAMES = ['mail', 'ship', 'bill']
const ALL = { ...ANN, select: { all: true } } as const

/** The first event of the group `g` has died in `mail`, which is fixed. */
async function openHeld(events: number) {
  const shop = openWiredShop({ names: NAMES })
  shop.failOnly('mail 1')
  const ids = await shop.order(upTo(events), 'g')
  shop.fix()
  shop.done.length = 0
  return Object.assign(shop, { ids })
}

describe('a redrive of a held group', () => {
  it.each(['--group g', '--all'])('sends one message for 149 parked events of three handlers: %s', async (flags) => {
    const shop = await openHeld(150)
    const { words, code } = await typeIn(shop, `redrive ${flags} --yes`)
    expect([code, shop.queue.depth().visible]).toEqual([0, 1])
    expect(words).toContain('1 dead letter and 149 parked events redriven.')

    await shop.run(HOUR)
    expect(shop.done).toEqual(['mail 1', ...runsOf(NAMES, 2, 150)])
    expect(lastingItems(shop)).toEqual([])
  })

  it.each([
    [[], 'redriven.'],
    [['ship 3'], 'redriven; 1 failed meanwhile.'],
  ])('calls no follower dead again, if %j fail during the command', async (failing, verdict) => {
    const shop = await openHeld(20)
    shop.failOnly(...failing)
    shop.operator.once(
      asks('SendMessageBatch'),
      followedBy(() => shop.run()),
    )
    const { words } = await typeIn(shop, 'redrive --all --yes')
    expect(words).toContain(`1 dead letter and 19 parked events ${verdict}`)
    expect(shop.deadLetters.depth().visible).toBe(failing.length)
  })

  it('sends the first parked event, if the dead letter is gone and the group was not resumed', async () => {
    const shop = await openHeld(30)
    await discard(shop.direct, { ...WHY, select: { ids: [shop.ids[0]] } })
    for (const { handle = '' } of shop.queue.receive(10)) shop.queue.delete(handle)
    await redrive(shop.direct, ALL)
    expect(shop.queue.depth().visible).toBe(1)
    await shop.run(HOUR)
    expect(shop.done).toEqual(runsOf(NAMES, 2, 30))
  })

  it('sends the first parked event, if the dead letter is discarded during the command', async () => {
    const shop = await openHeld(5)
    const discardAndLoseWakeUp = async (): Promise<void> => {
      await discard(shop.direct, { ...WHY, select: { ids: [shop.ids[0]] } })
      for (const { handle = '' } of shop.queue.receive(10)) shop.queue.delete(handle)
    }
    for (const { handle = '' } of shop.deadLetters.receive(10)) shop.deadLetters.delete(handle)
    shop.operator.once(asks('ReceiveMessage'), precededBy(discardAndLoseWakeUp))
    await redrive(shop.system, ALL)
    expect(shop.queue.depth().visible).toBe(1)
    await shop.run(HOUR)
    expect(shop.done).toEqual(runsOf(NAMES, 2, 5))
  })

  it('keeps the followers of a message that SQS has rejected', async () => {
    const shop = await openHeld(5)
    shop.operator.always(asks('SendMessageBatch'), entriesRefused)
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 0, kept: 13 })
  })

  it('keeps the followers if SQS has rejected the second of two dead letters', async () => {
    const shop = openWiredShop({ names: NAMES })
    shop.failOnly('mail 1', 'ship 1')
    await shop.order(upTo(3), 'g')
    shop.operator.always(nth(2, asks('SendMessageBatch')), entriesRefused)
    expect(await redrive(shop.system, ALL)).toMatchObject({ done: 1, kept: 7 })
  })

  it.each([1, 2])('releases events whose id is that of SQS, even if message %i is handled at once', async (n) => {
    const shop = openWiredShop({
      handler: { onDeadLetter: 'hold' },
      decode: (key, { messageId: id }) => ({ id, key, source: 'old', type: 'order.placed', data: null }),
    })
    for (const key of ['1', '2', '3']) shop.send(key, 'g')
    await shop.run()
    shop.fix()
    shop.operator.once(
      nth(n, asks('SendMessageBatch')),
      followedBy(() => shop.run()),
    )
    await redrive(shop.system, ALL)
    await shop.run(HOUR)
    // The redrive gives each event a new id, so it loses its place in the hold.
    expect(shop.done.toSorted()).toEqual(runsOf(['pay'], 1, 3))
    expect(await shop.listed()).toEqual([])
  })

  it.each([{}, { perSecond: 2 }])('can be repeated after any request has failed, with %j', (options) =>
    atEachRequest(
      () => openHeld(5),
      (shop) => shop.operator,
      (shop) => redrive(shop.system, { ...ALL, ...options }),
      async (shop, match, where) => {
        shop.operator.once(match, refused())
        await redrive(shop.system, { ...ALL, ...options }).catch(() => {})
        await shop.run(HOUR)
        await redrive(shop.direct, ALL)
        await shop.run(HOUR)
        expect(shop.done, where).toEqual(['mail 1', ...runsOf(NAMES, 2, 5)])
        expect(shop.deadLetters.depth(), where).toMatchObject({ visible: 0, invisible: 0 })
      },
    ),
  )
})

describe('a redrive with a rate limit', () => {
  async function openGroups(groups: number, events: number) {
    const shop = openWiredShop({ names: ['mail', 'ship'] })
    shop.handle = (run) => run.handler === 'mail' && fail(run)
    for (const n of upTo(groups))
      for (const key of upTo(events)) await shop.write({ key: `${n}.${key}`, group: `g${n}` })
    await shop.run(MINUTE)
    shop.fix()

    /** The seconds at which messages were sent, and the copies that were in flight during each wait. */
    const seen = { sent: [] as number[], inFlight: [] as number[] }
    const begun = shop.clock.now()
    shop.operator.always(
      () => true,
      (send, request) => {
        const entries: unknown[] = asks('SendMessageBatch')(request) ? Object(request.input).Entries : []
        seen.sent.push(...entries.map(() => (shop.clock.now() - begun) / 1000))
        return send()
      },
    )
    const sleep = async (ms: number): Promise<void> => {
      seen.inFlight.push(shop.deadLetters.depth().invisible)
      shop.skip(ms)
    }
    return { shop, seen, system: { ...shop.system, clock: { ...shop.clock, sleep } } }
  }

  it.each([{ all: true as const }, { failure: 'refused' }])(
    'counts parked events across groups: %j',
    async (select) => {
      const { shop, seen, system } = await openGroups(25, 20)
      const summary = await redrive(system, { ...ANN, select, perSecond: 5 })
      expect(summary).toMatchObject({ kept: 0, hidden: 0 })
      expect([summary.leftover, summary.cleared]).toEqual([undefined, undefined])

      const gaps = seen.sent.slice(1).map((at, n) => Math.round(at - (seen.sent[n] ?? 0)))
      expect(gaps).toEqual(upTo(24).map(() => 20 / 5))
      expect(new Set(seen.inFlight)).toEqual(new Set([0]))
      expect(shop.deadLetters.depth()).toMatchObject({ visible: 0, invisible: 0 })
      await shop.run(HOUR)
      expect(new Set(shop.done).size).toBe(25 * 20 * 2)
    },
  )

  it.each([
    [5, [expect.stringContaining('2 held groups have more parked events than the limit of 5 a second, up to 6.')]],
    [6, undefined],
  ])('says in a dry run whether a group is too long for %i a second', async (perSecond, warnings) => {
    const { seen, system } = await openGroups(2, 7)
    expect((await redrive(system, { ...ALL, perSecond, dryRun: true })).warnings).toEqual(warnings)
    expect(seen).toEqual({ sent: [], inFlight: [] })
  })

  it("counts the parked events of a worker's groups", async () => {
    const kit = openWiredWorkers()
    for (const group of ['a', 'b', 'c']) await kit.write(...upTo(10).map((n) => ({ group, data: `${group}${n}` })))
    const worker = kit.start([kit.handler('h', () => Promise.reject(new Error('no')), { maxAttempts: 1 })])
    await kit.until(() => ['a1', 'b1', 'c1'].every(kit.isDead))
    await worker.stop()

    const options = { ...ALL, perSecond: 5 }
    expect((await redrive(kit.system, { ...options, dryRun: true })).warnings?.join()).toContain('3 held groups have')
    const times: number[] = []
    await kit.answered(redrive(kit.system, { ...options, onOutcome: () => void times.push(kit.clock.now()) }))
    expect(times.map((at) => at - (times[0] ?? 0))).toEqual([0, 2000, 4000])
  })
})
