import { expect, it } from 'vitest'
import { CONSUMER_BUDGET_KB, measureConsumerBundle } from './size.ts'

it('the bundle of a consumer keeps its budget, and has no code that a consumer never runs', async () => {
  const { ownKb, files } = await measureConsumerBundle()
  expect(ownKb).toBeLessThanOrEqual(CONSUMER_BUDGET_KB)
  expect(files).toContain('src/consumer/batch.ts')
  expect(files.filter((file) => /^src\/(engine|relay|worker|ops|testing|old-formats\/pull)\//.test(file))).toEqual([])
})
