import { expect, it, vi } from 'vitest'
import { OutboxError } from '../../../src/index.ts'
import { openPage } from './open-page.ts'

const data = { walletId: 'w', creditId: 'c', cents: 10, orderId: 'o-1', payBy: 1 }

it.each([
  ['withdraw', 'handle-events', 'withdraw.ts'],
  ['bookEntry', 'recipes', 'book-entry.ts'],
  ['creditRefund', 'recipes', 'credits.ts'],
  ['cancelUnpaid', 'timers', 'deadlines.ts'],
])('%s rethrows an error of its commit that is not a failed condition', async (name, page, file) => {
  const { open } = await openPage(`docs/guides/${page}.md`, { wallets: ['walletId'] })
  const error = new OutboxError('UNAVAILABLE', 'DynamoDB is down')
  const commit = vi.fn().mockRejectedValueOnce(error)
  await expect((await open(file))[name].run({ id: 'e', data }, { commit })).rejects.toBe(error)
})
