import { randomUUID } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { LAST_RELEASE } from '../../support/project/released.ts'
import { createWorld, type Deployment } from './world.ts'

const schema = z.object({ name: z.string(), trace: z.string().default(() => randomUUID()) })
const STRIPPED = { name: 'a', passwordHash: 'SECRET' }
const KEYS = [{ key: 'alone' }, { key: 'grouped', group: 'g' }]
const CONFLICT = { code: 'EVENT_CONFLICT' }

const write = ({ api, write }: Deployment, data: object, event: object) =>
  write(api.defineEvent({ type: 'order.placed', schema }).create({ source: 'shop', data, ...event }))

describe.each(['the fake DynamoDB', 'a DynamoDB emulator'] as const)('on %s', (database) => {
  it.each([
    [LAST_RELEASE, 'main', 'a stripped property', { ...STRIPPED, trace: 't' }],
    [LAST_RELEASE, 'main', 'a generated default', { name: 'a' }],
    [LAST_RELEASE, 'main', 'both', STRIPPED],
    ['main', LAST_RELEASE, 'a generated default', { name: 'a' }],
    ['main', 'main', 'both', STRIPPED],
  ] as const)('a keyed write of %s and its retry by %s, with %s, are one event', async (from, to, _, data) => {
    const { deploy, finished } = await createWorld(from, database)
    const [first, next] = [await deploy(from), await deploy(to)]

    for (const event of KEYS) {
      expect(await write(first, data, event)).toMatchObject({ duplicate: false })
      expect(await write(next, data, event)).toMatchObject({ duplicate: true })
      await expect(write(next, { ...data, name: 'b' }, event)).rejects.toMatchObject(CONFLICT)
    }

    await next.deliver()
    expect(finished('mail')).toEqual(['a', 'a'])
  })

  // It compares a hash of the whole input, which this version must not store.
  it('0.17.0 rejects the retry of a write that had a stripped property, and nothing is lost or doubled', async () => {
    const { deploy, finished } = await createWorld('0.17.0', database)
    const [old, current] = [await deploy('0.17.0'), await deploy('main')]

    for (const event of KEYS) {
      await write(current, STRIPPED, event)
      await expect(write(old, STRIPPED, event)).rejects.toMatchObject(CONFLICT)
      expect(await write(old, { name: 'a' }, event)).toMatchObject({ duplicate: true })
      expect(await write(current, { ...STRIPPED, passwordHash: 'other' }, event)).toMatchObject({ duplicate: true })
    }

    await old.deliver()
    expect(finished('mail')).toEqual(['a', 'a'])
  })
})
