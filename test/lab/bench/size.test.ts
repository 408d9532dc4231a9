import { expect, it } from 'vitest'
import { describeSize } from '../../../functions/sizes.ts'
import { measureConsumerBundle } from './size.ts'

it('the consumer bundle contains neither the relay nor the operations', async () => {
  const { ownKb, files } = await measureConsumerBundle()
  process.stdout.write(`consumer, above its AWS clients: ${describeSize('consumerAboveClients', ownKb * 1000)}\n`)
  expect(files).toContain('src/consumer/batch.ts')
  expect(files.filter((file) => /^src\/(dispatch|relay|worker|ops|testing)\//.test(file))).toEqual([])
})
