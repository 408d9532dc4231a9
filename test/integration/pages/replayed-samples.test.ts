import { expect, it, vi } from 'vitest'
import type { Handler } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { listDeadLetters, replay } from '../../../src/ops/index.ts'
import { MINUTE } from '../../support/durations.ts'
import { ANN } from '../../support/setups/wired-shop.ts'
import { openPage } from './open-page.ts'

const data = { walletId: 'w', entryId: 'e', cents: 50 }

/** Delivers one event to a sample's handler. With `isSwallowed`, its first run does nothing. */
async function deliver(page: string, file: string, name: string, isSwallowed: boolean) {
  const opened = await openPage(page, { wallets: ['walletId'], entries: ['walletId', 'entryId'] })
  const { aws } = opened
  const sample: Handler = (await opened.open(file))[name]
  const run = vi.fn(sample.run)
  if (isSwallowed) run.mockResolvedValueOnce()
  const warn = vi.fn()
  const logger = { info: () => {}, warn, error: warn }
  await aws.deliverTo({ name: 'wallets', handlers: [{ ...sample, run }], ignore: sample.emits ?? [], logger })
  await createOutbox().transact({ events: [{ source: 'api', type: sample.types[0] ?? '', data }] })
  await aws.idle()
  const replayIt = async () => {
    const handlers = [`wallets/${sample.name}`]
    await replay(aws.system(), { source: 'api', handlers, again: true, force: true, onEstimate: () => true, ...ANN })
    await aws.advanceTime(MINUTE)
  }
  const published = async () => (await aws.events()).slice(1).map(({ type }) => type)
  return { ...opened, run, warn, replayIt, published }
}

it.each([true, false])('replays of `book-entry` book and publish once. First run lost: %s', async (isSwallowed) => {
  const credit = await deliver('docs/guides/handle-events.md', 'entries.ts', 'bookEntry', isSwallowed)
  await credit.replayIt()
  await credit.replayIt()
  expect(credit.run).toHaveBeenCalledTimes(3)
  expect(await credit.read('wallets')).toMatchObject([{ balance: 50 }])
  expect(await credit.published()).toEqual(['entry.booked'])
  expect(credit.warn).not.toHaveBeenCalled()
})

it('a forced replay of a declined withdrawal does not debit the wallet without an event', async () => {
  const withdrawal = await deliver('docs/guides/handle-events.md', 'withdraw.ts', 'withdraw', false)
  await withdrawal.put('wallets', { walletId: 'w', balance: 80 })
  await withdrawal.replayIt()
  expect(await withdrawal.read('wallets')).toMatchObject([{ balance: 80 }])
  expect(await withdrawal.published()).toEqual(['withdrawal.declined'])
  const { items } = await listDeadLetters(withdrawal.aws.system())
  expect(items).toMatchObject([{ reason: expect.stringContaining('--with-events') }])
})
