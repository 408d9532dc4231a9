import { randomBytes } from 'node:crypto'
import { DeleteItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { RELEASES, since } from '../../support/project/released.ts'
import { createWorld, onDatabases, order } from './world.ts'

const inGroup = (name: string) => order(name, { group: 'ann', sequence: 'auto' })
const DEAD = expect.stringMatching(/shop\/mail: .*no such address/)

const UPGRADES = RELEASES.map((release) => [release, 'main'] as const)
const ROLLBACKS = since('0.1.0-second-build').map((release) => ['main', release] as const)

const CHANGES = onDatabases([...UPGRADES, ...ROLLBACKS])

describe.each(CHANGES)('data written by version %s and read by version %s, on %s', (from, to, database) => {
  const start = async () => {
    const world = await createWorld(from, database)
    return { ...world, old: await world.deploy(from), now: await world.deploy(to) }
  }

  it('events in flight during the version change are handled once and in order', async () => {
    const { old, now, troubles, sqs, runs, finished } = await start()
    troubles.set('g2', 'retry')
    await old.write(order('done'), inGroup('g1'), inGroup('g2'))
    await old.sweep()
    const sent = sqs.queue.receive(10, 0)
    await old.consume()
    await old.write(order('queued'), inGroup('g3'))
    await old.sweep()
    await old.write(
      order('pending'),
      inGroup('g4'),
      order('large', { key: 'large', data: { name: 'large', text: randomBytes(9000).toString('hex') } }),
    )
    expect(finished('mail').sort()).toEqual(['done', 'g1'])

    troubles.clear()
    for (const { body, groupId } of sent) sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId })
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
    const { old, now } = await start()
    const events = [order('a'), order('b', { key: 'b', data: { name: 'b', list: [1, { z: 1, a: 2 }] } })]
    const first = await old.write(...events)
    await old.deliver()
    expect(await now.write(...events)).toMatchObject({
      duplicate: true,
      events: first.events.map(({ id }: { id: string }) => ({ id, inserted: false })),
    })
    await expect(now.write(order('other', { key: 'a' }))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    const mixed = await now.outbox.transact({ events: [order('a'), order('c')], onExisting: 'commit' })
    expect(mixed.events).toMatchObject([{ inserted: false }, { inserted: true }])
  })

  it('redriving a dead letter runs only the handler that failed', async () => {
    const { old, now, troubles, finished } = await start()
    troubles.set('key', 'dead').set('group', 'dead').set('row', 'refused')
    await old.write(order('key'), inGroup('group'), order('row'))
    await old.deliver()
    expect(await now.deadLetters()).toEqual([expect.stringMatching(/^relay: /), DEAD, DEAD])

    troubles.delete('key')
    troubles.delete('row')
    expect(await now.redrive()).toMatchObject({ done: 3 })
    await now.deliver()
    expect(await now.deadLetters()).toEqual([DEAD])
    troubles.clear()
    await now.redrive()
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names.sort()).toEqual(['group', 'key', 'row'])
    expect(await now.deadLetters()).toEqual([])
  })

  it.runIf(to === 'main')('`discard --all` skips a dead letter that was just redriven', async () => {
    const { old, now, troubles, system, finished } = await start()
    troubles.set('good', 'dead').set('bad', 'dead')
    const [good] = (await old.write(order('good'), order('bad'))).events
    await old.deliver()
    troubles.clear()
    await now.redrive({ ids: [good.id] })
    const all = { select: { all: true }, by: 'bob', reason: 'a test order' }
    expect(await now.api.discard(system, all)).toMatchObject({ done: 1 })
    await now.deliver()
    expect(finished('mail')).toEqual(['good'])
    expect(await now.deadLetters()).toEqual([])
  })

  it('a DLQ redrive from the AWS console runs only the handler that failed', async () => {
    const { old, now, troubles, sqs, finished } = await start()
    troubles.set('a', 'dead')
    await old.write(order('a'))
    await old.deliver()
    troubles.clear()
    for (const { body, groupId, attributes } of sqs.deadLetters.receive(10))
      sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId, MessageAttributes: attributes })
    await now.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a']])
  })

  it('`processOnce` retries a crashed attempt only after its lease expires', async () => {
    const { old, now, clock } = await start()
    const options = { consumer: 'shop', handler: 'own', eventId: 'e-1', clock, logger: old.app.logger }
    await old.api.processOnce(old.ledger, options, () => Promise.reject(new Error('no answer')))
    clock.skip(MINUTE)
    await new Promise((started) => old.api.processOnce(old.ledger, options, () => new Promise(started)))
    const run = () => now.api.processOnce(now.ledger, options, ({ attempt }: { attempt: number }) => attempt)
    expect(await run()).toMatchObject({ status: 'later' })
    clock.skip(2 * MINUTE)
    expect(await run()).toEqual({ status: 'handled', result: 2 })
    expect(await run()).toEqual({ status: 'duplicate' })
  })

  it('polling workers handle the events and dead letters left over from before the version change', async () => {
    const { old, now, troubles, finished, sqs } = await start()
    troubles.set('dead', 'dead')
    await old.forWorkers.transact({ events: [order('dead'), inGroup('g1')] })
    await old.work()
    await old.forWorkers.transact({ events: [inGroup('g2'), inGroup('g3')] })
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
    const { old, now, troubles, system, finished } = await start()
    troubles.set('discarded', 'refused')
    const [done] = (await old.write(order('done'), order('discarded'), order('forgotten'))).events
    await old.api.forget(system, { source: 'shop', key: 'forgotten' }, { by: 'ann', undelivered: true })
    await old.deliver()
    await old.api.discard(system, { select: { all: true }, by: 'bob', reason: 'a test order' })
    const pending = [...(await old.write(order('old'), inGroup('g'))).events, ...(await now.write(order('new'))).events]

    for (const { id } of pending)
      expect(await now.api.showEvent(system, { id })).toMatchObject({ id, row: { id, state: 'pending' } })
    const show = (key: string) => now.api.showEvent(system, { source: 'shop', key })
    expect(await show('done')).toMatchObject({
      id: done.id,
      row: { state: 'relayed' },
      handlers: [{ status: 'done' }, { status: 'done' }],
    })
    expect((await show('discarded')).row).toMatchObject({
      failure: expect.any(String),
      history: [{ action: 'discard', by: 'bob' }],
    })
    expect((await show('forgotten')).row).toMatchObject({ forgotten: expect.any(Number), history: [{ by: 'ann' }] })
    troubles.clear()
    await now.deliver()
    expect(finished('ship').sort()).toEqual(['done', 'g', 'new', 'old'])
  })

  it('a replay sent before the version change is handled once', async () => {
    const { old, now, system, finished } = await start()
    await old.write(order('a'))
    await old.deliver()
    const options = { source: 'shop', by: 'test', onEstimate: () => true }
    await old.api.replay(system, { ...options, handlers: ['shop/mail'] })
    await now.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a', 'a']])
    expect(await now.api.replay(system, { ...options, handlers: ['shop/mail'] })).toMatchObject({
      replayed: 0,
      ended: expect.any(Number),
    })
    await now.api.replay(system, { ...options, handlers: ['shop/ship'] })
    await now.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([
      ['a', 'a'],
      ['a', 'a'],
    ])
  })

  it('an event is handled as new if it reuses an expired idempotency key', async () => {
    const { old, now, system, finished } = await start()
    await old.write(order('first', { key: 'a' }))
    await old.deliver()
    await system.dynamo.send(
      new DeleteItemCommand({ TableName: system.outboxTable, Key: { pk: { S: 'K#shop/a' }, sk: { S: '-' } } }),
    )
    await old.write(order('second', { key: 'a' }))
    await now.deliver()
    expect(finished('mail')).toEqual(['first', 'second'])
  })

  it.runIf(from !== '0.1.0-first-build')(
    'scheduled events are delivered when due, unless they were canceled',
    async () => {
      const { old, now, clock, finished } = await start()
      const later = (key: string) => order(key, { key, deliverAt: new Date(clock.now() + 60 * MINUTE) })
      const cancel = (...keys: string[]) => ({ cancels: keys.map((key) => ({ source: 'shop', key })) })
      const keyed = order('keyed', { key: 'keyed', group: 'ann' })
      await old.write(later('kept'), later('a'), later('b'), keyed)
      await old.outbox.transact(cancel('a', 'unwritten'))
      expect(await now.outbox.transact(cancel('a', 'b'))).toMatchObject({ tooLate: [] })
      await now.write(later('unwritten'))
      expect(await now.write(keyed)).toMatchObject({ duplicate: true })
      await now.deliver()
      expect(finished('mail')).toEqual(['keyed'])
      clock.skip(60 * MINUTE)
      await now.deliver()
      expect(finished('mail')).toEqual(['keyed', 'kept'])
    },
  )
})

describe('events written by the old release 0.1.0-first-build', () => {
  it('are detected as duplicates when written again with the same group and sequence number', async () => {
    const { deploy } = await createWorld('0.1.0-first-build')
    const [old, now] = [await deploy('0.1.0-first-build'), await deploy('main')]
    const version = (sequence: number, name = 'a') => order(name, { group: 'ann', sequence })
    const { events } = await old.write(version(1))
    expect(await now.write(version(1))).toMatchObject({ duplicate: true, events: [{ id: events[0].id, sequence: 1 }] })
    await expect(now.write(version(1, 'b'))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    await expect(now.write(version(1), version(2))).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
  })

  it('can be replayed to a single handler in a current-version polling worker', async () => {
    const { deploy, system, clock, finished } = await createWorld('0.1.0-first-build')
    const [old, now] = [await deploy('0.1.0-first-build'), await deploy('main')]
    await old.forWorkers.transact({ events: [order('a')] })
    await old.work()
    clock.skip(MINUTE)
    await old.api.replay(system, { source: 'shop', handlers: ['shop/mail'], by: 'test', onEstimate: () => true })
    await now.work()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a', 'a']])
  })

  it('are not handled twice across two successive upgrades', async () => {
    const { deploy, troubles, finished, runs } = await createWorld('0.1.0-first-build')
    const [first, second, now] = [
      await deploy('0.1.0-first-build'),
      await deploy('0.1.0-second-build'),
      await deploy('main'),
    ]
    troubles.set('failed', 'retry').set('dead', 'dead').set('twice', 'dead')
    await first.write(order('twice'))
    await first.deliver()
    await first.write(order('failed'), order('dead'))
    await second.redrive()
    await second.deliver()
    const shipped = finished('ship')
    troubles.clear()
    await now.redrive()
    await now.deliver()
    expect(finished('mail').sort()).toEqual(['dead', 'failed', 'twice'])
    expect(finished('ship')).toEqual(shipped)
    expect(await now.deadLetters()).toEqual([])
    const tries = runs.filter(({ handler, name }) => handler === 'mail' && name === 'failed')
    expect(new Set(tries.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(1)
  })
})
