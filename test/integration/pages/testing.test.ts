import { join } from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import { writePage } from './open-page.ts'

const folder = await writePage('docs/guides/testing.md')

/** Each file sets the environment when it is imported. Here, all three run in one process. */
describe.each(['shop.test.ts', 'retries.test.ts', 'reminder.test.ts'])('%s', async (file) => {
  const { env } = process
  process.env = { ...env }
  await import(join(folder, file))
  const ownEnv = process.env
  process.env = env
  beforeAll(() => {
    process.env = ownEnv
  })
  afterAll(() => {
    process.env = env
  })
})
