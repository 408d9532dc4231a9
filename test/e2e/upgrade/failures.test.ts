import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import { bothWaysSince, programsSince, type Untyped } from '../../support/project/released.ts'
import { createWorld, onDatabases, order } from './world.ts'

/**
 * These tests cover stored dead letters, held groups and pauses. Release 0.1.0-third-build was the first to store
 * them in the ledger.
 */

const inGroup = (name: string) => order(name, { group: 'ann' })
const HOLD = { onDeadLetter: 'hold' }
const BY = { by: 'bob', reason: 'a test order' }

const CHANGES = onDatabases(bothWaysSince('0.1.0-third-build'))

describe.each(CHANGES)('ledger data written by version %s and read by version %s, on %s', (from, to, database) => {
  const start = async (mailOptions = {}) => {
    const world = await createWorld(from, database)
    return { ...world, first: await world.deploy(from, mailOptions), next: await world.deploy(to, mailOptions) }
  }
  /** Sets up a held group: event `g1` is a dead letter, and `g2` and `g3` are parked behind it. */
  const startHeld = async () => {
    const world = await start(HOLD)
    world.troubles.set('g1', 'dead')
    const { events } = await world.first.write(...['g1', 'g2', 'g3'].map(inGroup))
    await world.first.deliver()
    world.troubles.clear()
    return { ...world, ids: events.map(({ id }: Untyped) => id) }
  }

  it('a large dead letter keeps its full payload and error details after the DLQ is purged', async () => {
    const { first, next, troubles, sqs, system, clock, consumed } = await start()
    const data = { name: 'a', text: Array.from({ length: 5000 }, () => clock.id()).join('ü') }
    troubles.set('a', first.api.permanentError('no such address', new RangeError('no street')))
    const [{ id }] = (await first.write(order('a', { key: 'a', data, headers: { tenant: 'blue' } }))).events
    await first.deliver()
    sqs.deadLetters.purge()
    troubles.clear()

    const [before, after] = [await first.api.listDeadLetters(system), await next.api.listDeadLetters(system)]
    const names = { id, source: 'shop', key: 'a', type: 'order.placed', handler: 'shop/mail', state: 'dead' }
    expect(after.items).toMatchObject([{ ...names, reason: 'no such address', since: before.items[0].since }])
    const { handlers } = await next.api.showEvent(system, { id })
    expect(handlers.find(({ status }: Untyped) => status === 'dead').errors).toMatchObject([
      { message: 'no such address', causes: [{ name: 'RangeError', message: 'no street' }] },
    ])
    expect(await next.redrive()).toMatchObject({ done: 1 })
    await next.deliver()
    expect(consumed.slice(2)).toMatchObject([{ id, data, headers: { tenant: 'blue' } }])
    expect([await first.deadLetters(), await next.deadLetters()]).toEqual([[], []])
  })

  it.each(['first', 'next'] as const)(
    'a dead letter can be redriven again after a queue purge (consumer version: %s)',
    async (which) => {
      const world = await start()
      const { first, next, troubles, sqs, finished } = world
      troubles.set('a', 'dead')
      await first.write(order('a'))
      await first.deliver()
      troubles.clear()
      await first.redrive()
      sqs.queue.purge()
      expect(await next.deadLetters()).toHaveLength(1)
      world.clock.skip(6 * MINUTE)
      expect(await next.redrive()).toMatchObject({ done: 1 })
      await world[which].deliver()
      expect(finished('ship')).toEqual(['a'])
      expect(finished('mail')).toEqual(['a'])
      expect(await next.deadLetters()).toEqual([])
    },
  )

  it.each(['first', 'next'] as const)(
    'a discarded dead letter is skipped if its DLQ message is requeued (discarding version: %s)',
    async (which) => {
      const world = await start()
      const { first, troubles, sqs, system, finished } = world
      troubles.set('a', 'dead')
      await first.write(order('a'))
      await first.deliver()
      const copies = sqs.deadLetters.receive(10, 0)
      expect(await world[which].api.discard(system, { select: { all: true }, ...BY })).toMatchObject({ done: 1 })
      troubles.clear()
      expect(copies).toHaveLength(1)
      for (const { body, groupId, attributes } of copies)
        sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId, MessageAttributes: attributes })
      await world.next.deliver()
      expect(finished('mail')).toEqual([])
      expect(await world.next.deadLetters()).toEqual([])
    },
  )

  it('a group blocked by a dead letter resumes in order after a redrive', async () => {
    const { next, system, ids, finished } = await startHeld()
    await next.write(inGroup('g4'))
    await next.deliver()
    expect(finished('mail')).toEqual([])
    expect((await next.api.listDeadLetters(system)).holds).toMatchObject([{ id: ids[0], group: 'ann', parked: 3 }])
    await next.redrive()
    await next.write(inGroup('g5'))
    await next.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names).toEqual(['g1', 'g2', 'g3', 'g4', 'g5'])
    expect(await next.deadLetters()).toEqual([])
  })

  it.each(['first', 'next'] as const)(
    'discarding a dead letter unblocks the rest of its group (consumer version: %s)',
    async (which) => {
      const world = await startHeld()
      const { next, system, ids, finished } = world
      expect(await next.api.discard(system, { select: { ids: [ids[0]] }, ...BY })).toMatchObject({ done: 1 })
      await world[which].deliver()
      expect(finished('mail')).toEqual(['g2', 'g3'])
      expect(await next.deadLetters()).toEqual([])
    },
  )

  it.each(['first', 'next'] as const)(
    'a blocked group resumes in order after `forget` erases a waiting event (erasing version: %s)',
    async (which) => {
      const world = await startHeld()
      const { next, system, ids, finished } = world
      await world[which].api.forget(system, { id: ids[1] }, { by: 'bob', undelivered: true })
      await next.redrive()
      await next.deliver()
      expect(finished('mail')).toEqual(['g1', 'g3'])
      expect(await next.deadLetters()).toEqual([])
    },
  )

  it.each(['first', 'next'] as const)(
    'a dead letter can be redriven to a renamed handler (redriving version: %s)',
    async (which) => {
      const world = await start()
      const { first, next, troubles, system } = world
      troubles.set('a', 'dead')
      await first.write(order('a'))
      await first.deliver()
      const { api, app, queue, consume } = next
      const got: string[] = []
      const handlers = [app.handlers[0], api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name))]
      const rename = { select: { handler: 'shop/mail' }, as: 'shop/post', by: 'bob' }
      expect(await world[which].api.redrive(system, rename)).toMatchObject({ done: 1 })
      await consume(api.createConsumer({ ...app, queue, handlers }))
      expect(got).toEqual(['a'])
      expect(await first.deadLetters()).toEqual([])
      expect(await next.deadLetters()).toEqual([])
    },
  )

  it('a handler paused by an operator stays paused until it is resumed', async () => {
    const { first, next, system, finished } = await start()
    await first.api.pause(system, { name: 'shop/mail', ...BY })
    await first.write(order('a'))
    await next.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], []])
    expect((await next.api.readStatus(system)).pauses).toMatchObject([{ name: 'shop/mail', operator: BY }])
    expect((await next.api.resume(system, { name: 'shop/mail' })).ended).toHaveLength(1)
    await first.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a']])
  })

  it('`retryLater({ all: true })` keeps a handler paused for the requested time', async () => {
    const { first, next, troubles, system, clock, finished } = await start({ maxAttempts: 1 })
    troubles.set('a', first.api.retryLater({ seconds: 3600, all: true, reason: 'no provider' }))
    await first.write(order('a'))
    await first.deliver()
    troubles.clear()
    await next.write(order('b'))
    await next.deliver()
    expect(finished('mail')).toEqual([])
    expect((await next.api.listRetries(system)).items).toContainEqual(
      expect.objectContaining({ key: 'a', state: 'waiting', attempts: 0 }),
    )
    clock.skip(60 * MINUTE)
    await next.deliver()
    expect(finished('mail').sort()).toEqual(['a', 'b'])
  })
})

describe.each(programsSince('0.1.0-third-build'))('the current version together with release %s', (release) => {
  it.each([release, 'main'] as const)(
    'a redrive to a renamed handler can be repeated after a queue purge (redriving version: %s)',
    async (version) => {
      const { deploy, troubles, system, sqs, clock } = await createWorld(release)
      const [old, now, last] = [await deploy(release, HOLD), await deploy('main', HOLD), await deploy(version, HOLD)]
      troubles.set('g1', 'dead')
      const [{ id }] = (await old.write(...['g1', 'g2', 'g3'].map(inGroup))).events
      await old.deliver()
      const rename = { select: { ids: [id], handler: 'shop/mail' }, as: 'shop/post', by: 'bob' }
      expect(await now.api.redrive(system, rename)).toMatchObject({ done: 3 })
      sqs.queue.purge()
      expect(await old.deadLetters()).toEqual(Array(3).fill('shop/post: moved from shop/mail'))
      clock.skip(6 * MINUTE)
      await last.redrive()
      const { api, app, queue, consume } = last
      const got: string[] = []
      const handlers = [api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name), HOLD)]
      await consume(api.createConsumer({ ...app, queue, handlers }))
      expect(got).toEqual(['g1', 'g2', 'g3'])
      expect(await old.deadLetters()).toEqual([])
      expect(await now.deadLetters()).toEqual([])
    },
  )

  it('a group blocked by a dead letter stays in order with any mix of versions', async () => {
    const { deploy, troubles, finished } = await createWorld(release)
    const [old, now] = [await deploy(release, HOLD), await deploy('main', HOLD)]
    const names: string[] = []
    for (let mix = 0; mix < 2 ** 4; mix++) {
      const part = (n: number) => ((mix >> n) & 1 ? now : old)
      const [dead, parked, later] = [`dead ${mix}`, `parked ${mix}`, `later ${mix}`]
      troubles.set(dead, 'dead')
      await part(0).write(inGroup(dead), inGroup(parked))
      await part(0).deliver()
      await part(1).write(inGroup(later))
      await part(1).deliver()
      expect(finished('mail')).toEqual(names)
      troubles.clear()
      await part(2).redrive()
      await part(3).deliver()
      names.push(dead, parked, later)
      expect([finished('ship'), finished('mail')]).toEqual([names, names])
      expect([await old.deadLetters(), await now.deadLetters()], dead).toEqual([[], []])
    }
  })

  it.each([release, 'main'] as const)(
    'a group stays in order when redriven to a renamed handler (consumer version: %s)',
    async (version) => {
      const { deploy, troubles, system } = await createWorld(release)
      const [old, now] = [await deploy(release, HOLD), await deploy('main', HOLD)]
      troubles.set('g1', 'dead')
      await old.write(...['g1', 'g2', 'g3'].map(inGroup))
      await old.deliver()
      const { api, app, queue, consume } = version === 'main' ? now : old
      const got: string[] = []
      const post = api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name), HOLD)
      await now.api.redrive(system, { select: { handler: 'shop/mail' }, as: 'shop/post', by: 'bob' })
      await consume(api.createConsumer({ ...app, queue, handlers: [app.handlers[0], post] }))
      expect(got).toEqual(['g1', 'g2', 'g3'])
      expect(await old.deadLetters()).toEqual([])
      expect(await now.deadLetters()).toEqual([])
    },
  )
})
