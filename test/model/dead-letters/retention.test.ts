import { describe, expect, it } from 'vitest'
import { retryLater } from '../../../src/consumer/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { openWiredShop, type WiredShop } from '../../support/setups/wired-shop.ts'

const upTo = (count: number) => Array.from({ length: count }, (_, n) => n + 1)

/** Makes each handler run take `ms` (by default almost the whole Lambda timeout), and then throw `retryLater`. */
function hang(shop: WiredShop, ms = MINUTE - 1000): void {
  shop.handle = () => {
    shop.skip(ms)
    throw retryLater({ reason: 'no answer' })
  }
}

const CONTINUING = { handler: { onDeadLetter: 'continue' } } as const

const deadCount = ({ rows }: WiredShop) => rows.items().filter((row) => row['status']?.S === 'dead').length

describe('when a downstream outage outlasts the SQS retention period,', () => {
  it('all events are dead-lettered before they expire, even if every batch runs in a new process', async () => {
    const shop = openWiredShop({ names: ['pay', 'mail'] })
    hang(shop)
    const handle = shop.handle
    shop.handle = (run) => {
      shop.deploy()
      return handle(run)
    }
    await shop.order(upTo(10), 'g')
    await shop.run(13 * DAY)
    expect(deadCount(shop)).toBe(0)
    await shop.run(2 * DAY)
    expect(await shop.listed()).toHaveLength(20)
  })

  it('all events are dead-lettered before they expire, even if there are too many to try each one', async () => {
    const shop = openWiredShop({ ...CONTINUING, names: ['pay', 'mail'], retentionSeconds: (4 * HOUR) / 1000 })
    hang(shop)
    await shop.order(upTo(40), 'g')
    await shop.run(5 * HOUR)
    expect(deadCount(shop)).toBe(80)
  })

  it('the events behind a dead letter that holds their group are parked before they expire', async () => {
    const shop = openWiredShop({ names: ['pay', 'mail'], retentionSeconds: (4 * HOUR) / 1000 })
    hang(shop)
    await shop.order(upTo(40), 'g')
    await shop.run(5 * HOUR)
    expect(deadCount(shop)).toBe(2)
    expect(await shop.listed()).toHaveLength(80)
  })
})

describe('an event near the end of the SQS retention period', () => {
  const expiring = async (keys: readonly number[], options?: Parameters<typeof openWiredShop>[0]) => {
    const shop = openWiredShop(options)
    for (const key of keys) await shop.write({ key: String(key), group: 'g' })
    await shop.relayPending()
    shop.skip(13.9 * DAY)
    return shop
  }

  it('is still handled after the previous event in its group is dead-lettered', async () => {
    const shop = await expiring([1, 2, 3], CONTINUING)
    shop.handle = ({ event }) => (event.key === '1' ? Promise.reject(retryLater()) : undefined)
    await shop.run(MINUTE)
    expect(shop.done).toEqual(['pay 2', 'pay 3'])
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it('is dead-lettered without an attempt if the handler has just hung on another event', async () => {
    const shop = await expiring([1, 2], CONTINUING)
    hang(shop, 5000)
    await shop.run()
    shop.fix()
    await shop.order([3], 'g')
    expect(shop.runs).toEqual(['pay 1', 'pay 3'])
    expect(await shop.listed()).toEqual(['1 dead', '2 dead'])
  })

  it('is attempted normally two minutes after the handler hung on another event', async () => {
    const shop = await expiring([1, 2], CONTINUING)
    hang(shop, 5000)
    await shop.deliver(1)
    shop.fix()
    shop.skip(2 * MINUTE)
    await shop.run()
    expect(shop.done).toEqual(['pay 2'])
  })

  it('is dead-lettered in time if a ledger outage ends one minute before the message expires', async () => {
    const shop = openWiredShop()
    shop.handle = () => Promise.reject(retryLater())
    const end = shop.consumer.always(asks('Batch'), refused())
    await shop.order([1])
    await shop.run(14 * DAY - MINUTE)
    end()
    await shop.run(DAY)
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it('is still dead-lettered if the message expires during a failing attempt', async () => {
    const shop = openWiredShop({ retentionSeconds: 60 })
    await shop.write({ key: '1' })
    await shop.relayPending()
    shop.skip(50_000)
    hang(shop, 20_000)
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual(['1 dead'])
  })

  it.each([
    ['is retried after a Lambda timeout if enough time remains', 600, ['pay 1', 'pay 2'], []],
    ['is dead-lettered after a Lambda timeout if no time remains for a retry', 60, ['pay 1'], ['2 dead']],
  ])('%s', async (_, secondsLeft, done, listed) => {
    const shop = await expiring([1, 2])
    shop.skip(0.1 * DAY - secondsLeft * 1000)
    shop.handle = async ({ ctx }) => {
      shop.skip(shop.runs.length === 2 ? 58_000 : 1000)
      await new Promise((resolve) => setTimeout(resolve))
      ctx.signal.throwIfAborted()
    }
    await shop.run(HOUR)
    expect(shop.done).toEqual(done)
    expect(await shop.listed()).toEqual(listed)
  })

  it('is handled in time, even if it must wait for the retry of an event that crashed the process', async () => {
    const shop = openWiredShop({ retentionSeconds: 600 })
    shop.handle = shop.crash
    await shop.order(['suspect'])
    shop.fix()
    await shop.write({ key: 'other' })
    await shop.relayPending()
    // Raise the receive count to 100. From then on, a message that yields to an isolated retry is normally delayed for
    // 5 minutes.
    for (const _ of upTo(100)) shop.queue.changeVisibility(shop.queue.receive(1)[0]?.handle ?? '', 0)
    shop.skip(400_000)
    await shop.deliver()
    expect(shop.done).toEqual(['pay suspect'])
    await shop.run(HOUR)
    expect(shop.done).toEqual(['pay suspect', 'pay other'])
  })

  it('is dead-lettered without the usual 10-minute grace period if no handler matches its type', async () => {
    const shop = openWiredShop({ retentionSeconds: 120 })
    await shop.write({ key: '1', type: 'unknown' })
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual(['1 dead'])
  })
})
