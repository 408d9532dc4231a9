import { expect, it } from 'vitest'
import { bothWaysSince, programsSince } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

const BY = { handlers: ['shop/mail'], by: 'test', onEstimate: () => true }

it.each(programsSince('0.1.0-second-build'))(
  'a consumer of release %s runs each named event once more',
  async (release) => {
    const { deploy, system, finished, runs } = await createWorld(release)
    const [old, now] = [await deploy(release), await deploy('main')]
    const events: { id: string }[] = []
    for (const name of ['1', '2', '3', '4'])
      events.push({ id: (await old.write(order(name, { group: 'ann' }))).events[0].id })
    await old.deliver()
    const replay = (last: number, more = {}) =>
      now.api.replay(system, { ...BY, events: events.slice(0, last), ...more })
    await replay(1)
    await old.deliver()
    expect(await replay(2)).toMatchObject({ replayed: 1, left: 0 })
    await replay(3)
    await old.deliver()
    await replay(1, { again: true })
    await old.deliver()
    expect([finished('ship').join(''), finished('mail').join('')]).toEqual(['1234', '12341231'])
    const ofFirst = runs.filter(({ handler, name }) => handler === 'mail' && name === '1')
    expect(new Set(ofFirst.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(1)

    await old.api.readStatus(system)
    await old.api.replay(system, { ...BY, source: 'shop' })
    await old.deliver()
    expect(finished('mail').slice(8).join('')).toBe('1234')
  },
)

it.each(bothWaysSince('0.7.0'))('a named replay that fails in version %s is redriven by %s', async (from, to) => {
  const { deploy, system, finished, troubles } = await createWorld('main')
  const [first, second, now] = [await deploy(from), await deploy(to), await deploy('main')]
  await first.write(order('a'))
  await first.deliver()
  troubles.set('a', 'dead')
  await now.api.replay(system, { ...BY, events: [{ source: 'shop', key: 'a' }] })
  await first.deliver()
  troubles.clear()
  expect(await second.redrive()).toMatchObject({ done: 1 })
  await second.deliver()
  expect(finished('mail')).toEqual(['a', 'a'])
})

it('an event of release 0.1.0-first-build runs once more in a current consumer', async () => {
  const { deploy, system, finished } = await createWorld('0.1.0-first-build')
  const [old, now] = [await deploy('0.1.0-first-build'), await deploy('main')]
  const [{ id }] = (await old.write(order('a'), order('b'))).events
  await old.deliver()
  for (const [ref, replayed] of [
    [{ id }, 1],
    [{ source: 'shop', key: 'a' }, 0],
  ] as const) {
    expect(await now.api.replay(system, { ...BY, events: [ref] })).toMatchObject({ replayed, left: 0 })
    await now.deliver()
  }
  expect(finished('mail').sort()).toEqual(['a', 'a', 'b'])
})

it('a consumer of release 0.1.0-first-build drops a named replay as a duplicate, as it drops a whole one', async () => {
  const { deploy, system, finished } = await createWorld('0.1.0-first-build')
  const [old, now] = [await deploy('0.1.0-first-build'), await deploy('main')]
  const [{ id }] = (await old.write(order('a'))).events
  await old.deliver()
  for (const selection of [{ events: [{ id }] }, { source: 'shop' }]) {
    expect(await now.api.replay(system, { ...BY, ...selection })).toMatchObject({ replayed: 1 })
    await old.deliver()
  }
  expect([finished('ship'), finished('mail')]).toEqual([['a'], ['a']])
})
