import { expect, it, vi } from 'vitest'
import { OutboxError } from '../../../src/index.ts'
import { openPage } from './open-page.ts'

const data = { walletId: 'w', entryId: 'e', cents: 10, orderId: 'o-1', payBy: 1 }

it.each([
  ['withdraw', 'handle-events', 'withdraw.ts'],
  ['bookEntry', 'handle-events', 'entries.ts'],
  ['cancelUnpaid', 'timers', 'deadlines.ts'],
])('%s rethrows an error of its commit that is not a failed condition', async (name, page, file) => {
  const { open } = await openPage(`docs/guides/${page}.md`, { wallets: ['walletId'], entries: ['walletId', 'entryId'] })
  const error = new OutboxError('UNAVAILABLE', 'DynamoDB is down')
  const commit = vi.fn().mockRejectedValueOnce(error)
  await expect((await open(file))[name].run({ id: 'e', data }, { commit })).rejects.toBe(error)
})

it('the handlers of a backfill rethrow an error of their commit that is not a failed condition', async () => {
  const { open } = await openPage('docs/guides/fan-out.md')
  const error = new OutboxError('UNAVAILABLE', 'DynamoDB is down')
  const [addTurnover] = (await open('backfill.ts')).reports.handlers
  for (const handler of [addTurnover, (await open('copy-balance.ts')).copyBalance])
    await expect(handler.run({ id: 'e', data }, { commit: () => Promise.reject(error) })).rejects.toBe(error)
})
