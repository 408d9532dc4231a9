import { expect, it } from 'vitest'
import { BUDGETS, describeSize } from '../../../functions/sizes.ts'
import { measureConsumerBundle } from './size.ts'

it('the consumer bundle stays within its size budget', async () => {
  const { ownKb, files } = await measureConsumerBundle()
  process.stdout.write(`consumer, above its AWS clients: ${describeSize('consumerAboveClients', ownKb * 1000)}\n`)
  expect(ownKb).toBeLessThanOrEqual(BUDGETS.consumerAboveClients / 1000)
  expect(files).toContain('src/consumer/batch.ts')
  expect(files.filter((file) => /^src\/(engine|relay|worker|ops|testing|old-formats\/pull)\//.test(file))).toEqual([])
})
