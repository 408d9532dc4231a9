import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { expect, it } from 'vitest'
import { readStatus } from '../../../../src/ops/index.ts'
import { createSweeper, type Publisher } from '../../../../src/relay/index.ts'
import { HEARTBEAT_PK, heartbeatUpdate } from '../../../../src/table/heartbeat.ts'
import { MINUTE } from '../../../support/durations.ts'
import { REGION } from '../../../support/outbox-rows.ts'
import { openWiredShop } from '../../../support/setups/wired-shop.ts'

/** Sweeps 40 overdue events to one sound destination, and to others that fail until `fault.requests` is used up. */
async function openFailing(reason: string, names = ['my topic'], requests = Number.POSITIVE_INFINITY) {
  const shop = openWiredShop()
  const fault = { requests }
  const publisher = (name: string): Publisher => ({
    name,
    maxEntries: 10,
    maxBytes: 1000,
    sizeOf: () => 1,
    publish: async (messages) => {
      const fails = name !== 'sound' && fault.requests-- > 0
      return messages.map(() => (fails ? { status: 'failed', reason } : { status: 'accepted' }))
    },
  })
  const { dynamo: client, outboxTable: tableName, clock } = shop.direct
  const logger = { info: () => {}, warn: () => {}, error: () => {} }
  const routes = ['sound', ...names].map((name) => ({ to: publisher(name) }))
  const sweeper = createSweeper({ client, tableName, clock, logger, routes })
  const sweep = async (afterMs: number): Promise<void> => {
    shop.skip(afterMs)
    await sweeper({}, { getRemainingTimeInMillis: () => MINUTE })
  }
  for (let n = 0; n < 40; n++) await shop.write({})
  await sweep(10 * MINUTE)
  return {
    shop,
    fault,
    sweep,
    overdue: async () => (await readStatus(shop.direct)).concerns.find(({ kind }) => kind === 'overdue')?.text,
    stored: () => shop.outboxRows.items().find(({ pk }) => pk?.S === HEARTBEAT_PK) ?? {},
  }
}

it.each([
  ['KMSAccessDenied', 'KMSAccessDenied'],
  ['the bus of Alice is missing: ResourceNotFoundException', 'ResourceNotFoundException'],
  ['KMS.AccessDeniedException', 'KMS.AccessDeniedException'],
  ['AWS.SimpleQueueService.NonExistentQueue', 'AWS.SimpleQueueService.NonExistentQueue'],
  ['Alice.NotFound', 'Error'],
  ['TimeoutError', 'TimeoutError'],
  ['HTTP 503', 'HTTP 503'],
  ['no account for Alice Smith', 'Error'],
  ['unknown customer: Alice', 'Error'],
  ['Alice', 'Error'],
  ['AccessDenied for Alice', 'Error'],
])('`status` names a destination that fails with "%s", and only the code is stored', async (reason, code) => {
  const { overdue, stored } = await openFailing(reason)
  expect((await overdue())?.split('. ')[1]).toBe(`The sweeper could not send to my topic (${code})`)
  expect(JSON.stringify(stored())).not.toContain('Alice')
})

it('keeps the failure while the circuit breaker is open, and drops it after the fix', async () => {
  const { shop, fault, sweep, overdue } = await openFailing('TimeoutError')
  await sweep(1)
  expect(await overdue()).toContain('my topic')
  fault.requests = 0
  await sweep(MINUTE)
  expect((await readStatus(shop.direct)).sweepers).toEqual([
    expect.not.objectContaining({ failing: expect.anything() }),
  ])
})

it('ignores the failure after a sweep without one', async () => {
  const { shop, overdue } = await openFailing('KMSAccessDenied')
  shop.skip(MINUTE)
  const beat = { at: shop.clock.now(), pending: 40, oldestPendingMs: 0 }
  await shop.direct.dynamo.send(new UpdateItemCommand(heartbeatUpdate(shop.direct.outboxTable, REGION, beat)))
  expect(await overdue()).not.toContain('my topic')
})

it('ignores the failure once the sweeper has stopped', async () => {
  const { shop, overdue } = await openFailing('KMSAccessDenied')
  shop.skip(10 * MINUTE)
  expect(await overdue()).not.toContain('my topic')
})

it('stores no failure that a retry has overcome', async () => {
  const { stored } = await openFailing('RequestThrottled', ['my topic'], 1)
  expect(Object.keys(stored())).toContain('at')
  expect(Object.keys(stored())).not.toContain('failing')
})

it('names at most four destinations, within one write unit', async () => {
  const names = [1, 2, 3, 4, 5, 6].map((n) => `${n}${'語'.repeat(63)}`)
  const { overdue, stored } = await openFailing(`${'X'.repeat(35)}Error`, names)
  expect((await overdue())?.match(/XError/g)).toHaveLength(4)
  const texts = Object.entries(stored()).map(([name, { S, N }]) => name + (S ?? N))
  expect(Buffer.byteLength(texts.join(''))).toBeLessThanOrEqual(1024)
})
