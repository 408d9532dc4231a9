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
    ['main', LAST_RELEASE, 'both', STRIPPED],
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
})
