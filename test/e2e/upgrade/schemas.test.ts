import { randomUUID } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { LAST_RELEASE } from '../../support/project/released.ts'
import { createWorld } from './world.ts'

const schema = z.object({ name: z.string(), trace: z.string().default(() => randomUUID()) })

describe.each([
  [LAST_RELEASE, 'main', 'the fake DynamoDB'],
  ['main', LAST_RELEASE, 'the fake DynamoDB'],
  [LAST_RELEASE, 'main', 'a DynamoDB emulator'],
] as const)('after a change from version %s to %s, on %s', (from, to, database) => {
  it.each([
    ['a stripped property', { name: 'a', trace: 't', passwordHash: 'SECRET' }],
    ['a generated default', { name: 'a' }],
  ])('a keyed retry with %s is a duplicate', async (_, data) => {
    const { deploy, finished } = await createWorld(from, database)
    const [first, next] = [await deploy(from), await deploy(to)]
    const write = ({ api, write }: typeof first, event: object) =>
      write(api.defineEvent({ type: 'order.placed', schema }).create({ source: 'shop', data, ...event }))

    for (const event of [{ key: 'alone' }, { key: 'grouped', group: 'g' }]) {
      expect(await write(first, event)).toMatchObject({ duplicate: false })
      expect(await write(next, event)).toMatchObject({ duplicate: true })
      const other = { ...event, data: { ...data, name: 'b' } }
      await expect(write(next, other)).rejects.toMatchObject({ code: 'EVENT_CONFLICT' })
    }

    await next.deliver()
    expect(finished('mail')).toEqual(['a', 'a'])
  })
})
