import { ScanCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { bothWaysSince, type Untyped } from '../../support/project/released.ts'
import { context, createWorld, logger, onDatabases, order } from './world.ts'

/** Tests named timers and the SQS messages that the relay sends to itself. Both came with 0.1.0-third-build. */

const CHANGES = onDatabases(bothWaysSince('0.1.0-third-build'))

describe.each(CHANGES)('after a change from version %s to version %s, on %s', (from, to, database) => {
  const start = async () => {
    const world = await createWorld(from, database)
    const { clock, system } = world
    const [first, next] = [await world.deploy(from), await world.deploy(to)]
    const timer = (name: string, timer: string, ms = 60 * MINUTE) => order(name, { timer, deliverAt: clock.now() + ms })
    const sent: { body: string }[] = []
    const keep = async (message: { body: string }) => void sent.push(message)
    const relay = ({ api, table, routes }: typeof first, Records: object[]) =>
      api.createRelay({ ...table, routes, logger, hints: { handOver: keep, wakeUp: keep } })({ Records }, context)
    /** The stream records of all events, oldest first. */
    const inserts = async () => {
      const { Items = [] } = await system.dynamo.send(new ScanCommand({ TableName: system.outboxTable }))
      return Items.filter((item) => item['body'] !== undefined).map((NewImage, n) => ({
        eventName: 'INSERT',
        dynamodb: { NewImage, SequenceNumber: String(n + 1) },
      }))
    }
    return { ...world, first, next, timer, sent, relay, inserts }
  }

  it('named timers fire once, and can be rescheduled and canceled', async () => {
    const { first, next, timer, clock, system, finished } = await start()
    await first.write(timer('kept', 'a'), timer('replaced', 'b'), timer('cleared', 'c'), timer('old', 'd'))
    await first.write(timer('moved before', 'd'))
    await next.outbox.transact({ events: [timer('moved', 'b')], cancels: [{ source: 'shop', timer: 'c' }] })
    for (const { api } of [first, next]) expect((await api.listRows(system, { state: 'waiting' })).rows).toHaveLength(3)
    await next.deliver()
    expect(finished('mail')).toEqual([])
    clock.skip(60 * MINUTE)
    await next.deliver()
    await first.deliver()
    expect(finished('mail').sort()).toEqual(['kept', 'moved', 'moved before'])
  })

  it('writing a canceled scheduled event again does not revive it', async () => {
    const { first, next, clock, system, finished } = await start()
    const later = order('a', { key: 'a', deliverAt: clock.now() + MINUTE })
    await first.write(later)
    await first.outbox.transact({ cancels: [{ source: 'shop', key: 'a' }] })
    expect((await next.api.showEvent(system, { source: 'shop', key: 'a' })).row).toMatchObject({ state: 'canceled' })
    expect((await next.write(later)).events).toMatchObject([{ inserted: false }])
    await expect(next.write({ ...later, data: { name: 'other' } })).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await next.deliver()
    expect(finished('mail')).toEqual([])
  })

  it('a recurring timer keeps firing while the two versions alternate', async () => {
    const { first, next, timer, sqs } = await start()
    const ticks: string[] = []
    await first.write(timer('0', 'tick', MINUTE))
    for (const { api, app, queue, outbox, sweep, consume } of [next, first, next, first]) {
      const tick = api.on('order.placed', 'tick', ({ data }: Untyped, { commit }: Untyped) => {
        ticks.push(data.name)
        return commit([], { events: [timer(String(ticks.length), 'tick', MINUTE)] })
      })
      await sweep()
      await consume(api.createConsumer({ ...app, queue, outbox, handlers: [tick] }))
    }
    expect(ticks).toEqual(['0', '1', '2', '3'])
    expect(sqs.deadLetters.depth().visible).toEqual(0)
  })

  it('a timer fires from a delayed SQS message queued by the previous version', async () => {
    const { first, next, timer, sent, relay, inserts, clock, finished } = await start()
    await first.write(timer('near', 'a', 20_000))
    await relay(first, await inserts())
    expect(sent).toMatchObject([{ delaySeconds: expect.any(Number) }])
    clock.skip(21_000)
    await relay(next, sent.splice(0))
    await next.consume()
    expect(finished('mail')).toEqual(['near'])
  })

  it("a group stays in order when one version's relay hands it to the other through SQS", async () => {
    const { first, next, sent, relay, inserts, finished } = await start()
    for (const name of ['g1', 'g2', 'g3']) await first.write(order(name, { group: 'Zürich 7' }))
    await relay(first, (await inserts()).slice(-1))
    await first.consume()
    expect(sent).toMatchObject([{ groupId: expect.any(String) }])
    expect(finished('mail')).toMatchObject([])
    await relay(next, sent.splice(0))
    await next.consume()
    expect(finished('mail')).toEqual(['g1', 'g2', 'g3'])
  })
})
