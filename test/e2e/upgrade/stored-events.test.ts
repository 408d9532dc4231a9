import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import type { Untyped } from '../../support/project/released.ts'
import { changesSince, type Scene, takeOver } from './change.ts'
import { logger, order } from './world.ts'

const inGroup = (name: string) => order(name, { group: 'ann', sequence: 'auto' })
const DEAD = expect.stringMatching(/shop\/mail: .*no such address/)
const KEYED = [order('a'), order('b', { key: 'b', data: { name: 'b', list: [1, { z: 1, a: 2 }] } })]

/** Returns the ids. */
const handled: Scene<string[]> = {
  name: 'handled',
  play: async ({ old }) => {
    const { events } = await old.write(...KEYED)
    await old.deliver()
    return events.map(({ id }: Untyped) => id)
  },
}

describe.each(changesSince('0.1.0-first-build'))('%s', (_, change) => {
  const isHashed = change.from === '0.1.0-first-build'

  it('events in flight are handled once and in order', async () => {
    const { now, left, sqs, runs, finished } = await takeOver(change, {
      name: 'in flight',
      play: async ({ old, troubles, sqs }) => {
        troubles.set('g2', 'retry')
        await old.write(order('done'), inGroup('g1'), inGroup('g2'))
        await old.sweep()
        const sent = sqs.queue.receive(10, 0).map(({ body, groupId }) => ({ body, groupId }))
        await old.consume()
        await old.write(order('queued'), inGroup('g3'))
        await old.sweep()
        const large = order('large', { key: 'large', data: { name: 'large', text: 'lorem '.repeat(3000) } })
        await old.write(order('pending'), inGroup('g4'), large)
        return sent
      },
    })
    expect(finished('mail').sort()).toEqual(['done', 'g1'])

    for (const { body, groupId } of left) sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId })
    await now.write(inGroup('g5'))
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) {
      expect(names.filter((name) => name.startsWith('g'))).toEqual(['g1', 'g2', 'g3', 'g4', 'g5'])
      expect(names.filter((name) => !name.startsWith('g')).sort()).toEqual(['done', 'large', 'pending', 'queued'])
    }
    const [first, second] = runs.filter(({ handler, name }) => handler === 'mail' && name === 'g2')
    expect(second?.idempotencyKey).toBe(first?.idempotencyKey)
    expect(sqs.queue.depth()).toMatchObject({ visible: 0, invisible: 0 })
  })

  it('a repeated write with the same idempotency key is detected as a duplicate', async () => {
    const { now, left } = await takeOver(change, handled)
    expect(await now.write(...KEYED)).toMatchObject({
      duplicate: true,
      events: left.map((id) => ({ id, inserted: false })),
    })
    await expect(now.write(order('other', { key: 'a' }))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    const mixed = await now.outbox.transact({ events: [order('a'), order('c')], onExisting: 'commit' })
    expect(mixed.events).toMatchObject([{ inserted: false }, { inserted: true }])
  })

  it('an event that a replay names by its id, and then by its key, runs once more', async () => {
    const { now, left, finished } = await takeOver(change, handled)
    for (const [ref, replayed] of [
      [{ id: left[0] }, 1],
      [{ source: 'shop', key: 'a' }, 0],
    ] as const) {
      expect(await now.replay({ handlers: ['shop/mail'], events: [ref] })).toMatchObject({ replayed, left: 0 })
      await now.deliver()
    }
    expect(finished('mail').sort()).toEqual(['a', 'a', 'b'])
  })

  it('redriving a dead letter runs only the handler that failed', async () => {
    const { now, troubles, finished } = await takeOver(change, {
      name: 'dead letters and a dead row',
      play: async ({ old, troubles }) => {
        troubles.set('key', 'dead').set('group', 'dead').set('row', 'refused')
        await old.write(order('key'), inGroup('group'), order('row'))
        await old.deliver()
      },
    })
    expect(await now.deadLetters()).toEqual([expect.stringMatching(/^relay: /), DEAD, DEAD])

    troubles.set('group', 'dead')
    expect(await now.redrive()).toMatchObject({ done: 3 })
    await now.deliver()
    expect(await now.deadLetters()).toEqual([DEAD])
    troubles.clear()
    await now.redrive()
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names.sort()).toEqual(['group', 'key', 'row'])
    expect(await now.deadLetters()).toEqual([])
  })

  const twoDead: Scene<string> = {
    name: 'two dead letters',
    play: async ({ old, troubles }) => {
      troubles.set('good', 'dead').set('bad', 'dead')
      const [good] = (await old.write(order('good'), order('bad'))).events
      await old.deliver()
      return good.id
    },
  }

  it('`discard --all` skips a dead letter that was just redriven', async () => {
    const { now, left, system, finished } = await takeOver(change, twoDead)
    await now.redrive({ ids: [left] })
    const all = { select: { all: true }, by: 'bob', reason: 'a test order' }
    expect(await now.api.discard(system, all)).toMatchObject({ done: 1 })
    await now.deliver()
    expect(finished('mail')).toEqual(['good'])
    expect(await now.deadLetters()).toEqual([])
  })

  it('a DLQ redrive from the AWS console runs only the handler that failed', async () => {
    const { now, sqs, finished } = await takeOver(change, twoDead)
    for (const { body, groupId, attributes } of sqs.deadLetters.receive(10))
      sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId, MessageAttributes: attributes })
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names.sort()).toEqual(['bad', 'good'])
  })

  it('`processOnce` retries a crashed attempt only after its lease expires', async () => {
    const names = { consumer: 'shop', handler: 'own', eventId: 'e-1', logger }
    const { now, clock } = await takeOver(change, {
      name: 'a crash in processOnce',
      play: async ({ old, clock }) => {
        await old.api.processOnce(old.ledger, { ...names, clock }, () => Promise.reject(new Error('no answer')))
        clock.skip(MINUTE)
        await new Promise((started) => old.api.processOnce(old.ledger, { ...names, clock }, () => new Promise(started)))
      },
    })
    const run = () => now.api.processOnce(now.ledger, { ...names, clock }, ({ attempt }: Untyped) => attempt)
    expect(await run()).toMatchObject({ status: 'later' })
    clock.skip(2 * MINUTE)
    expect(await run()).toEqual({ status: 'handled', result: 2 })
    expect(await run()).toEqual({ status: 'duplicate' })
  })

  it('polling workers handle the events and dead letters that are left', async () => {
    const { now, troubles, finished, sqs } = await takeOver(change, {
      name: 'workers',
      play: async ({ old, troubles }) => {
        troubles.set('dead', 'dead')
        await old.forWorkers.transact({ events: [order('dead'), inGroup('g1')] })
        await old.work()
        await old.forWorkers.transact({ events: [inGroup('g2'), inGroup('g3')] })
      },
    })
    troubles.set('dead', 'dead')
    await now.work()
    for (const isFixed of [false, true]) {
      expect(await now.deadLetters()).toEqual([expect.stringMatching(/^(worker|shop\/mail): .*no such address/)])
      if (isFixed) troubles.clear()
      expect(await now.redrive()).toMatchObject({ done: 1 })
      await now.sweep()
      await now.work()
    }
    expect(finished('mail')).toEqual(['g1', 'g2', 'g3', 'dead'])
    expect(finished('ship').sort()).toEqual(['dead', 'g1', 'g2', 'g3'])
    expect(sqs.queue.depth().visible).toBe(0)
  })

  it('showEvent finds events by id or key, with their handler states and operator history', async () => {
    const { now, left, system, finished } = await takeOver(change, {
      name: 'history',
      play: async ({ old, troubles, system }) => {
        troubles.set('discarded', 'refused')
        const [done] = (await old.write(order('done'), order('discarded'), order('forgotten'))).events
        await old.api.forget(system, { source: 'shop', key: 'forgotten' }, { by: 'ann', undelivered: true })
        await old.deliver()
        await old.api.discard(system, { select: { all: true }, by: 'bob', reason: 'a test order' })
        return { done, pending: (await old.write(order('old'), inGroup('g'))).events }
      },
    })

    for (const { id } of [...left.pending, ...(await now.write(order('new'))).events])
      expect(await now.api.showEvent(system, { id })).toMatchObject({ id, row: { id, state: 'pending' } })
    const show = (key: string) => now.api.showEvent(system, { source: 'shop', key })
    expect(await show('done')).toMatchObject({
      id: left.done.id,
      row: { state: 'relayed' },
      handlers: [{ status: 'done' }, { status: 'done' }],
    })
    expect((await show('discarded')).row).toMatchObject({
      failure: expect.any(String),
      history: [{ action: 'discard', by: 'bob' }],
    })
    expect((await show('forgotten')).row).toMatchObject({ forgotten: expect.any(Number), history: [{ by: 'ann' }] })
    await now.deliver()
    expect(finished('ship').sort()).toEqual(['done', 'g', 'new', 'old'])
  })

  it('a replay that was already sent is handled once', async () => {
    const { now, finished } = await takeOver(change, {
      name: 'a replay',
      play: async ({ old }) => {
        await old.write(order('a'))
        await old.deliver()
        await old.replay({ source: 'shop', handlers: ['shop/mail'] })
      },
    })
    await now.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a', 'a']])
    expect(await now.replay({ source: 'shop', handlers: ['shop/mail'] })).toMatchObject({
      replayed: 0,
      ended: expect.any(Number),
    })
    await now.replay({ source: 'shop', handlers: ['shop/ship'] })
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names).toEqual(['a', 'a'])
  })

  it('an event is handled as new if it reuses an expired idempotency key', async () => {
    const { now, finished } = await takeOver(change, {
      name: 'a reused key',
      play: async ({ old, system }) => {
        await old.write(order('first', { key: 'a' }))
        await old.deliver()
        const Key = { pk: { S: 'K#shop/a' }, sk: { S: '-' } }
        await system.dynamo.send(new DeleteItemCommand({ TableName: system.outboxTable, Key }))
        await old.write(order('second', { key: 'a' }))
      },
    })
    await now.deliver()
    expect(finished('mail')).toEqual(['first', 'second'])
  })

  if (!isHashed) {
    it('scheduled events are delivered when due, unless they were canceled', async () => {
      const later = (key: string, time: number) => order(key, { key, deliverAt: new Date(time + 60 * MINUTE) })
      const cancel = (...keys: string[]) => ({ cancels: keys.map((key) => ({ source: 'shop', key })) })
      const keyed = order('keyed', { key: 'keyed', group: 'ann' })
      const { now, clock, finished } = await takeOver(change, {
        name: 'scheduled events',
        play: async ({ old, clock }) => {
          await old.write(...['kept', 'a', 'b'].map((key) => later(key, clock.now())), keyed)
          await old.outbox.transact(cancel('a', 'unwritten'))
        },
      })
      expect(await now.outbox.transact(cancel('a', 'b'))).toMatchObject({
        cancels: [{ status: 'canceled' }, { status: 'canceled' }],
      })
      await now.write(later('unwritten', clock.now()))
      expect(await now.write(keyed)).toMatchObject({ duplicate: true })
      await now.deliver()
      expect(finished('mail')).toEqual(['keyed'])
      clock.skip(60 * MINUTE)
      await now.deliver()
      expect(finished('mail')).toEqual(['keyed', 'kept'])
    })
    return
  }

  it('an event with a hashed id is a duplicate if it is written again with its group and sequence number', async () => {
    const version = (sequence: number, name = 'a') => order(name, { group: 'ann', sequence })
    const { now, left } = await takeOver(change, {
      name: 'a sequence number',
      play: ({ old }): Promise<Untyped> => old.write(version(1)),
    })
    expect(await now.write(version(1))).toMatchObject({
      duplicate: true,
      events: [{ id: left.events[0].id, sequence: 1 }],
    })
    await expect(now.write(version(1, 'b'))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await expect(now.write(version(1), version(2))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  })

  it('a worker runs the replay of an event with a hashed id only in the named handler', async () => {
    const { now, finished } = await takeOver(change, {
      name: "a worker's replay",
      play: async ({ old, clock }) => {
        await old.forWorkers.transact({ events: [order('a')] })
        await old.work()
        clock.skip(MINUTE)
        await old.replay({ source: 'shop', handlers: ['shop/mail'] })
      },
    })
    await now.work()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a', 'a']])
  })

  it('events with hashed ids are not handled twice if a later release has already run them', async () => {
    const { now, system, finished, runs } = await takeOver(change, {
      name: 'two upgrades',
      play: async ({ old, deploy, troubles }) => {
        const second = await deploy('0.1.0-second-build')
        troubles.set('failed', 'retry').set('dead', 'dead').set('twice', 'dead')
        await old.write(order('twice'))
        await old.deliver()
        await old.write(order('failed'), order('dead'))
        await second.redrive()
        await second.deliver()
      },
    })
    const shipped = finished('ship')
    await now.api.redrive(system, { select: { all: true }, by: 'test' })
    await now.deliver()
    expect(finished('mail').sort()).toEqual(['dead', 'failed', 'twice'])
    expect(finished('ship')).toEqual(shipped)
    expect(await now.deadLetters()).toEqual([])
    const tries = runs.filter(({ handler, name }) => handler === 'mail' && name === 'failed')
    expect(new Set(tries.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(1)
  })
})
