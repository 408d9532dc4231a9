import { describe, expect, it } from 'vitest'
import { retryLater } from '../../../src/consumer/index.ts'
import { pause, redrive, resume } from '../../../src/ops/index.ts'
import { DAY, HOUR, MINUTE } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { ANN, openWiredShop } from '../../support/setups/wired-shop.ts'

const upTo = (last: number): number[] => Array.from({ length: last }, (_, n) => n + 1)

async function openHeld(events: number) {
  const shop = openWiredShop({ handler: { onDeadLetter: 'hold' } })
  const [id] = await shop.order(upTo(events), 'g')
  return { shop, release: () => redrive(shop.system, { ...ANN, select: { ids: [id] } }) }
}

it("a group's backlog drains at 100 events a minute or more after a redrive, despite `retryLater` calls", async () => {
  const events = 1000
  const { shop, release } = await openHeld(events)
  const told = new Set<unknown>()
  shop.handle = ({ event: { key } }) => {
    if (Number(key) % 4 > 0 || told.has(key)) return
    told.add(key)
    throw retryLater({ seconds: 1 })
  }
  await release()
  await shop.run((events / 100) * MINUTE)
  expect(shop.done).toEqual(upTo(events).map((key) => `pay ${key}`))
})

it('a pause late in a long release delays it no longer than it would delay a new message', async () => {
  const events = 400
  const { shop, release } = await openHeld(events)
  const told = new Set<unknown>()
  shop.handle = async ({ event: { key } }) => {
    if (told.has(key)) return
    told.add(key)
    const isLast = told.size === events
    if (isLast) await pause(shop.system, { ...ANN, name: 'c/pay' })
    throw retryLater({ seconds: isLast ? 60 : 1 })
  }
  await release()
  while (told.size < events) await shop.run(MINUTE)
  await shop.run(2 * MINUTE)
  expect(shop.done).toHaveLength(events - 1)

  await resume(shop.system, { name: 'c/pay' })
  await shop.run(6 * MINUTE)
  expect(shop.done).toEqual(upTo(events).map((key) => `pay ${key}`))
})

describe('repeated `retryLater` calls in a redriven group', () => {
  /** A pause uses about 230 of the message's 1,000 receives. The 12 events then need 1,068 more. */
  async function openWaiting() {
    const { shop, release } = await openHeld(12)
    await pause(shop.system, { ...ANN, name: 'c/pay' })
    shop.skip(MINUTE)
    await release()
    await shop.run(DAY)
    const runs = new Map<unknown, number>()
    shop.handle = ({ event: { key } }) => {
      runs.set(key, (runs.get(key) ?? 0) + 1)
      if (Number(runs.get(key)) < 90) throw retryLater({ seconds: 1 })
    }
    await resume(shop.system, { name: 'c/pay' })
    return shop
  }

  it("are spread over new messages, to stay below SQS's maxReceiveCount", async () => {
    const shop = await openWaiting()
    await shop.run(6 * HOUR)
    expect(shop.done).toEqual(upTo(12).map((key) => `pay ${key}`))
    expect(shop.consumer.requests.filter(asks('SendMessage', `${shop.queue.url}"`)).length).toBeGreaterThan(5)
  })

  it('are slowed down instead if the role may not send to its own queue', async () => {
    const shop = await openWaiting()
    shop.consumer.always(asks('SendMessage', `${shop.queue.url}"`), refused('AccessDenied'))
    const before = shop.runs.length
    await shop.run(6 * HOUR)
    // If the backoff depended only on each event's own run count, the events would use all receives in half an hour.
    expect(shop.runs.length - before).toBeGreaterThan(300)
    expect(shop.runs.length - before).toBeLessThan(600)
  })
})

describe('a release that outlasts its message', () => {
  /** Each of the three events waits once. The message has used up most of its receives or of its retention. */
  async function openWorn(wear: 'receives' | 'retention') {
    const { shop, release } = await openHeld(3)
    const told = new Set<unknown>()
    shop.handle = ({ event: { key } }) => {
      if (key === '1' || told.has(key)) return
      told.add(key)
      throw retryLater({ seconds: 60 })
    }
    await release()
    if (wear === 'retention') shop.skip(13.5 * DAY)
    else for (const _ of upTo(949)) shop.queue.receive(1, 0)
    shop.skip(1000)
    return shop
  }

  it.each(['receives', 'retention'] as const)('continues in a new message at the end of its %s', async (wear) => {
    const shop = await openWorn(wear)
    await shop.run(6 * HOUR)
    expect(shop.done).toEqual(['pay 1', 'pay 2', 'pay 3'])
  })

  it('begins a new trace with that message, so that Lambda sees no recursive loop', async () => {
    const shop = await openWorn('receives')
    await shop.run(HOUR)
    const sent = shop.consumer.requests.filter(asks('SendMessage', `${shop.queue.url}"`))
    const header = { DataType: 'String', StringValue: expect.stringMatching(/^Root=1-[\da-f]{8}-[\da-f]{24}$/) }
    expect(sent).toMatchObject([{ input: { MessageSystemAttributes: { AWSTraceHeader: header } } }])
  })

  it('stops with a dead letter, and names the permission, if the role may not send to its own queue', async () => {
    const shop = await openWorn('receives')
    shop.consumer.always(asks('SendMessage', `${shop.queue.url}"`), refused('AccessDenied'))
    await shop.run(HOUR)
    expect(await shop.listed()).toEqual(['2 dead', '3 parked'])
    expect(JSON.stringify(shop.logs)).toContain('allow sqs:SendMessage on the queue')
  })

  it('ends in a dead letter if one event uses up a whole message', async () => {
    const { shop, release } = await openHeld(3)
    shop.handle = ({ event }) => event.key === '1' || Promise.reject(retryLater({ seconds: 86_400 }))
    await release()
    shop.skip(1000)
    await shop.run(30 * DAY)
    expect(await shop.listed()).toEqual(['2 dead', '3 parked'])
  })
})
