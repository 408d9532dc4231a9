import { expect, it, vi } from 'vitest'
import { createLedger, processOnce, retryLater } from '../../../../src/consumer/index.ts'
import { memoryOf } from '../../../../src/handler/task/memory.ts'
import { trackConcurrentHandlers } from '../../../../src/handler/timeout/concurrent-handlers.ts'
import { createFakeDynamo } from '../../../../src/testing/dynamodb/fake-dynamo.ts'
import { testClock } from '../../../support/clock.ts'

const openLedger = () => createLedger({ client: createFakeDynamo().client, tableName: 'ledger' })

it('calls that share a ledger warn once', async () => {
  const ledger = openLedger()
  const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
  for (const eventId of ['1', '2'])
    await processOnce(ledger, { consumer: 'shop', handler: 'ship', eventId, logger }, () => {
      throw new Error('wrapped', { cause: retryLater() })
    })
  expect(logger.warn.mock.calls.filter(([message]) => message.includes('is only the cause'))).toHaveLength(1)
})

it('handlers with different ledgers count as concurrent only if they share a clock', () => {
  const clock = testClock()
  trackConcurrentHandlers(memoryOf(openLedger(), clock))
  expect(trackConcurrentHandlers(memoryOf(openLedger(), clock))()).toBe(true)
  expect(trackConcurrentHandlers(memoryOf(openLedger(), testClock()))()).toBe(false)
})
