import { describe, expect, it } from 'vitest'
import { MINUTE } from '../../support/durations.ts'
import type { Untyped } from '../../support/project/released.ts'
import { changesSince, type Scene, takeOver } from './change.ts'
import { heldGroup, inGroup } from './held-group.ts'
import { type Deployment, order, type World } from './world.ts'

/** Dead letters, held groups, pauses and cursors in the ledger. */

const BY = { by: 'bob', reason: 'a test order' }

const deadLetter: Scene<void> = {
  name: 'a dead letter',
  play: async ({ old, troubles }) => {
    troubles.set('a', 'dead')
    await old.write(order('a'))
    await old.deliver()
  },
}

describe.each(changesSince('0.1.0-third-build'))('%s', (_, change) => {
  const CONSUMERS = change.isRolling ? (['peer', 'now'] as const) : (['now'] as const)
  const TIMES = ['before', 'after'] as const

  /** Plays a scene, and lets an operator act before or after the change. */
  async function afterAction<Left, Result>(
    time: (typeof TIMES)[number],
    scene: Scene<Left>,
    name: string,
    act: (version: Deployment, world: World, left: Left) => Promise<Result>,
  ) {
    if (time === 'after') {
      const world = await takeOver(change, scene)
      return { ...world, left: await act(world.now, world, world.left) }
    }
    return takeOver(change, {
      ...scene,
      name: `${scene.name}, ${name}`,
      play: async (world) => act(world.old, world, await scene.play(world)),
    })
  }

  it('a large dead letter keeps its full payload and error details after the DLQ is purged', async () => {
    const data = { name: 'a', text: 'Grüße aus Zürich. '.repeat(9000) }
    const { now, peer, left, system, consumed } = await takeOver(change, {
      name: 'a large dead letter',
      play: async ({ old, troubles, sqs, system }) => {
        troubles.set('a', old.api.permanentError('no such address', new RangeError('no street')))
        const [{ id }] = (await old.write(order('a', { key: 'a', data, headers: { tenant: 'blue' } }))).events
        await old.deliver()
        sqs.deadLetters.purge()
        return { id, since: (await old.api.listDeadLetters(system)).items[0].since }
      },
    })

    const { id, since } = left
    const names = { id, source: 'shop', key: 'a', type: 'order.placed', handler: 'shop/mail', state: 'dead' }
    expect((await now.api.listDeadLetters(system)).items).toMatchObject([
      { ...names, reason: 'no such address', since },
    ])
    const { handlers } = await now.api.showEvent(system, { id })
    expect(handlers.find(({ status }: Untyped) => status === 'dead').errors).toMatchObject([
      { message: 'no such address', causes: [{ name: 'RangeError', message: 'no street' }] },
    ])
    expect(await now.redrive()).toMatchObject({ done: 1 })
    await now.deliver()
    expect(consumed).toMatchObject([{ id, data, headers: { tenant: 'blue' } }])
    expect([await peer.deadLetters(), await now.deadLetters()]).toEqual([[], []])
  })

  it.each(CONSUMERS)('a dead letter can be redriven again after a queue purge (consumer: %s)', async (which) => {
    const world = await afterAction('before', deadLetter, 'redriven', async (old) => void (await old.redrive()))
    const { now, sqs, clock, finished } = world
    sqs.queue.purge()
    expect(await now.deadLetters()).toHaveLength(1)
    clock.skip(6 * MINUTE)
    expect(await now.redrive()).toMatchObject({ done: 1 })
    await world[which].deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a']])
    expect(await now.deadLetters()).toEqual([])
  })

  it.each(TIMES)(
    'a dead letter that is discarded %s the change is skipped if its DLQ message is requeued',
    async (time) => {
      const { now, left, sqs, finished } = await afterAction(
        time,
        deadLetter,
        'discarded',
        async ({ api }, { sqs, system }) => {
          const copies = sqs.deadLetters
            .receive(10, 0)
            .map(({ body, groupId, attributes }) => ({ body, groupId, attributes }))
          expect(await api.discard(system, { select: { all: true }, ...BY })).toMatchObject({ done: 1 })
          return copies
        },
      )
      expect(left).toHaveLength(1)
      for (const { body, groupId, attributes } of left)
        sqs.queue.accept({ MessageBody: body, MessageGroupId: groupId, MessageAttributes: attributes })
      await now.deliver()
      expect(finished('mail')).toEqual([])
      expect(await now.deadLetters()).toEqual([])
    },
  )

  it('a group blocked by a dead letter resumes in order after a redrive', async () => {
    const { now, system, left, finished } = await takeOver(change, heldGroup)
    await now.write(inGroup('g4'))
    await now.deliver()
    expect(finished('mail')).toEqual([])
    expect((await now.api.listDeadLetters(system)).holds).toMatchObject([{ id: left[0], group: 'ann', parked: 3 }])
    await now.redrive()
    await now.write(inGroup('g5'))
    await now.deliver()
    for (const names of [finished('ship'), finished('mail')]) expect(names).toEqual(['g1', 'g2', 'g3', 'g4', 'g5'])
    expect(await now.deadLetters()).toEqual([])
  })

  it.each(CONSUMERS)('a discard unblocks the rest of its group (consumer: %s)', async (which) => {
    const world = await takeOver(change, heldGroup)
    const { now, system, left, finished } = world
    expect(await now.api.discard(system, { select: { ids: [left[0]] }, ...BY })).toMatchObject({ done: 1 })
    await world[which].deliver()
    expect(finished('mail')).toEqual(['g2', 'g3'])
    expect(await now.deadLetters()).toEqual([])
  })

  it.each(TIMES)('a blocked group resumes in order if `forget` erases a parked event %s the change', async (time) => {
    const { now, finished } = await afterAction(time, heldGroup, 'one erased', async ({ api }, { system }, ids) => {
      await api.forget(system, { id: ids[1] }, { by: 'bob', undelivered: true })
    })
    await now.redrive()
    await now.deliver()
    expect(finished('mail')).toEqual(['g1', 'g3'])
    expect(await now.deadLetters()).toEqual([])
  })

  it.each(TIMES)('a dead letter that is redriven to a renamed handler %s the change runs there', async (time) => {
    const { now, peer } = await afterAction(time, deadLetter, 'moved', async ({ api }, { system }) => {
      const rename = { select: { handler: 'shop/mail' }, as: 'shop/post', by: 'bob' }
      expect(await api.redrive(system, rename)).toMatchObject({ done: 1 })
    })
    const { api, app, queue, consume } = now
    const got: string[] = []
    const handlers = [app.handlers[0], api.on('order.placed', 'post', ({ data }: Untyped) => got.push(data.name))]
    await consume(api.createConsumer({ ...app, queue, handlers }))
    expect(got).toEqual(['a'])
    expect([await peer.deadLetters(), await now.deadLetters()]).toEqual([[], []])
  })

  it('a handler paused by an operator stays paused until it is resumed', async () => {
    const { now, peer, system, finished } = await takeOver(change, {
      name: 'a pause',
      play: async ({ old, system }) => {
        await old.api.pause(system, { name: 'shop/mail', ...BY })
        await old.write(order('a'))
      },
    })
    await now.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], []])
    expect((await now.api.readStatus(system)).pauses).toMatchObject([{ name: 'shop/mail', operator: BY }])
    expect((await now.api.resume(system, { name: 'shop/mail' })).ended).toHaveLength(1)
    await peer.deliver()
    expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a']])
  })

  it('`retryLater({ all: true })` keeps a handler paused for the requested time', async () => {
    const { now, system, clock, finished } = await takeOver(change, {
      name: 'an outage',
      mail: { maxAttempts: 1 },
      play: async ({ old, troubles }) => {
        troubles.set('a', old.api.retryLater({ seconds: 3600, all: true, reason: 'no provider' }))
        await old.write(order('a'))
        await old.deliver()
      },
    })
    await now.write(order('b'))
    await now.deliver()
    expect(finished('mail')).toEqual([])
    expect((await now.api.listRetries(system)).items).toContainEqual(
      expect.objectContaining({ key: 'a', state: 'waiting', attempts: 0 }),
    )
    clock.skip(60 * MINUTE)
    await now.deliver()
    expect(finished('mail').sort()).toEqual(['a', 'b'])
  })
})

describe.each(changesSince('0.3.0'))('%s', (_, change) => {
  it('events that wait under a rate limit are handled once, and `status` reads their rows', async () => {
    const { now, system, finished } = await takeOver(change, {
      name: 'a rate limit',
      mail: { rateLimit: { runs: 1, perSeconds: 10 } },
      play: async ({ old, troubles }) => {
        troubles.set('a', old.api.retryLater({ seconds: 45 }))
        await old.write(order('a'))
        await old.deliver()
        await old.write(order('b'), order('c'), order('d'))
        await old.deliver()
      },
    })
    // A row without `deferral` has a requested wait as its failure.
    const concerns = ['0.3.0', '0.4.0'].includes(change.from) ? [{ kind: 'retrying' }] : []
    expect((await now.api.readStatus(system)).concerns).toMatchObject(concerns)
    for (let turn = 0; turn < 5; turn++) await now.deliver()
    expect(finished('mail').sort()).toEqual(['a', 'b', 'c', 'd'])
  })

  it('a handler that works in pages continues at its cursor', async () => {
    const runPages = async ({ api, app, queue, sweep, consume }: Deployment, failing?: number) => {
      const pages: number[] = []
      const handler = api.on('order.placed', 'pages', (_: unknown, { cursor = 0, commit }: Untyped) => {
        if (cursor === failing) throw new Error('no answer')
        pages.push(cursor)
        return commit([], { next: cursor < 3 && cursor + 1 })
      })
      for (let turn = 0; turn < 4; turn++) {
        await sweep()
        await consume(api.createConsumer({ ...app, queue, handlers: [handler] }))
      }
      return pages
    }
    const { now, left } = await takeOver(change, {
      name: 'pages',
      play: async ({ old }) => {
        await old.write(order('a'))
        return runPages(old, 2)
      },
    })
    expect([...left, 'change', ...(await runPages(now))]).toEqual([0, 1, 'change', 2, 3])
  })
})

describe.each(changesSince('0.8.0'))('%s', (_, change) => {
  it('a named replay that has failed is redriven', async () => {
    const { now, finished } = await takeOver(change, {
      name: 'a dead replay',
      play: async ({ old, troubles }) => {
        await old.write(order('a'))
        await old.deliver()
        troubles.set('a', 'dead')
        await old.replay({ handlers: ['shop/mail'], events: [{ source: 'shop', key: 'a' }] })
        await old.deliver()
      },
    })
    expect(await now.redrive()).toMatchObject({ done: 1 })
    await now.deliver()
    expect(finished('mail')).toEqual(['a', 'a'])
  })
})
