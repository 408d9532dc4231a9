import { expect, it } from 'vitest'
import { LAST_RELEASE } from '../../support/project/released.ts'
import { createWorld, order } from './world.ts'

const MAIL = { handlers: ['shop/mail'] }

it('a consumer of the last release runs each named event once more', async () => {
  const { deploy, system, finished, runs } = await createWorld(LAST_RELEASE)
  const [old, now] = [await deploy(LAST_RELEASE), await deploy('main')]
  const events: { id: string }[] = []
  for (const name of ['1', '2', '3', '4'])
    events.push({ id: (await old.write(order(name, { group: 'ann' }))).events[0].id })
  await old.deliver()
  const replay = (last: number, more = {}) => now.replay({ ...MAIL, events: events.slice(0, last), ...more })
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
  await old.replay({ ...MAIL, source: 'shop' })
  await old.deliver()
  expect(finished('mail').slice(8).join('')).toBe('1234')
})
