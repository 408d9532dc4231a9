import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import type { Untyped } from '../../support/project/released.ts'
import { changesSince, takeOver } from './change.ts'
import { context, type Deployment, logger, order, type World } from './world.ts'

/** Named timers, and the SQS messages that the relay sends to itself. */

const timer = ({ now }: World['clock'], name: string, timer: string, ms = 60 * MINUTE) =>
  order(name, { timer, deliverAt: now() + ms })

/** Returns the messages that the relay has sent to itself. */
async function relay({ api, table, routes }: Deployment, Records: object[]): Promise<object[]> {
  const sent: object[] = []
  const keep = async (message: object) => void sent.push(message)
  await api.createRelay({ ...table, routes, logger, hints: { handOver: keep, wakeUp: keep } })({ Records }, context)
  return sent
}

/** The stream records of all events, oldest first. */
async function insertsOf({ dynamo, outboxTable }: World['system']): Promise<object[]> {
  const { Items = [] } = await dynamo.send(new ScanCommand({ TableName: outboxTable }))
  return Items.filter((item) => item['body'] !== undefined).map((NewImage, n) => ({
    eventName: 'INSERT',
    dynamodb: { NewImage, SequenceNumber: String(n + 1) },
  }))
}

describe.each(changesSince('0.1.0-third-build'))('%s', (_, change) => {
  it('named timers fire once, and can be rescheduled and canceled', async () => {
    const { now, peer, clock, system, finished } = await takeOver(change, {
      name: 'timers',
      play: async ({ old, clock }) => {
        await old.write(
          timer(clock, 'kept', 'a'),
          timer(clock, 'replaced', 'b'),
          timer(clock, 'cleared', 'c'),
          timer(clock, 'old', 'd'),
        )
        await old.write(timer(clock, 'moved before', 'd'))
      },
    })
    await now.outbox.transact({ events: [timer(clock, 'moved', 'b')], cancels: [{ source: 'shop', timer: 'c' }] })
    for (const { api } of [peer, now]) expect((await api.listRows(system, { state: 'scheduled' })).rows).toHaveLength(3)
    await now.deliver()
    expect(finished('mail')).toEqual([])
    clock.skip(60 * MINUTE)
    await now.deliver()
    await peer.deliver()
    expect(finished('mail').sort()).toEqual(['kept', 'moved', 'moved before'])
  })

  it('writing a canceled scheduled event again does not revive it', async () => {
    const { now, left, system, finished } = await takeOver(change, {
      name: 'a canceled event',
      play: async ({ old, clock }) => {
        const later = order('a', { key: 'a', deliverAt: clock.now() + MINUTE })
        await old.write(later)
        await old.outbox.transact({ cancels: [{ source: 'shop', key: 'a' }] })
        return later
      },
    })
    expect((await now.api.showEvent(system, { source: 'shop', key: 'a' })).row).toMatchObject({ state: 'canceled' })
    expect((await now.write(left)).events).toMatchObject([{ inserted: false }])
    await expect(now.write({ ...left, data: { name: 'other' } })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await now.deliver()
    expect(finished('mail')).toEqual([])
  })

  it('a recurring timer keeps firing', async () => {
    const fire = async ({ api, app, queue, outbox, sweep, consume }: Deployment) => {
      const ticks: string[] = []
      const tick = api.on('order.placed', 'tick', ({ data }: Untyped, { commit }: Untyped) => {
        ticks.push(data.name)
        return commit([], { events: [timer(app.clock, String(Number(data.name) + 1), 'tick', MINUTE)] })
      })
      await sweep()
      await consume(api.createConsumer({ ...app, queue, outbox, handlers: [tick] }))
      return ticks
    }
    const { now, peer, left, sqs } = await takeOver(change, {
      name: 'a recurring timer',
      play: async ({ old, clock }) => {
        await old.write(timer(clock, '0', 'tick', MINUTE))
        return fire(old)
      },
    })
    expect([left, await fire(now), await fire(peer), await fire(now)]).toEqual([['0'], ['1'], ['2'], ['3']])
    expect(sqs.deadLetters.depth().visible).toEqual(0)
  })

  it('a timer fires from the delayed SQS message of the first relay', async () => {
    const { now, left, clock, finished } = await takeOver(change, {
      name: 'a wake-up',
      play: async ({ old, clock, system }) => {
        await old.write(timer(clock, 'near', 'a', 20_000))
        return relay(old, await insertsOf(system))
      },
    })
    expect(left).toMatchObject([{ delaySeconds: expect.any(Number) }])
    clock.skip(21_000)
    await relay(now, left)
    await now.consume()
    expect(finished('mail')).toEqual(['near'])
  })

  it('a group stays in order when the first relay hands it over through SQS', async () => {
    const { now, left, finished } = await takeOver(change, {
      name: 'a hand-over',
      play: async ({ old, system }) => {
        for (const name of ['g1', 'g2', 'g3']) await old.write(order(name, { group: 'Zürich 7' }))
        const sent = await relay(old, (await insertsOf(system)).slice(-1))
        await old.consume()
        return sent
      },
    })
    expect(left).toMatchObject([{ groupId: expect.any(String) }])
    expect(finished('mail')).toEqual([])
    await relay(now, left)
    await now.consume()
    expect(finished('mail')).toEqual(['g1', 'g2', 'g3'])
  })
})

describe.each(changesSince('0.18.0'))('%s', (_, change) => {
  it('timers with a group join it in order, and can be moved', async () => {
    const { now, clock, finished, consumed } = await takeOver(change, {
      name: 'timers with a group',
      play: async ({ old, clock }) => {
        const dueIn = (minutes: number) => ({ group: 'g', deliverAt: clock.now() + minutes * MINUTE })
        await old.write(order('first', { key: 'first', ...dueIn(1) }))
        await old.deliver()
        await old.write(order('second', { key: 'second', ...dueIn(30) }), order('old', { timer: 't', ...dueIn(30) }))
      },
    })
    await now.write(order('moved', { timer: 't', group: 'g', deliverAt: clock.now() + 60 * MINUTE }))
    // Without a stream, one sweep puts a timer into its group, and the next one sends it.
    for (const minutes of [30, 30, 0]) {
      clock.skip(minutes * MINUTE)
      await now.deliver()
    }
    expect(finished('mail')).toEqual(['first', 'second', 'moved'])
    expect(consumed).toMatchObject(Array(6).fill({ group: 'g' }))
  })
})
