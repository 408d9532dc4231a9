import { UpdateItemCommand } from '@aws-sdk/client-dynamodb'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { permanentError } from '../../../src/consumer/index.ts'
import { discard, discardRelated, forget, type OutboxSystem, showEvent } from '../../../src/ops/index.ts'
import { HEARTBEAT_PK, heartbeatUpdate } from '../../../src/table/heartbeat.ts'
import { DAY } from '../../support/durations.ts'
import { asks, refused } from '../../support/faults/wire.ts'
import { unorderedRow } from '../../support/outbox-rows.ts'
import { deadAs } from '../../support/setups/tables-and-queues.ts'
import { openWiredShop, WHY, type WiredShop } from '../../support/setups/wired-shop.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const K = { source: 'shop', key: 'k' }
const discardAll = (system: OutboxSystem) => discard(system, { ...WHY, select: { all: true } })
const forgetIt = (system: OutboxSystem) => forget(system, K, { ...WHY, undelivered: true })

async function withDeadRow(): Promise<WiredShop> {
  const shop = openWiredShop()
  shop.outboxRows.put(deadAs(unorderedRow('k'), 'refused') as never)
  return shop
}

async function withTimer(): Promise<WiredShop> {
  const shop = openWiredShop()
  await shop.write({ key: 'k', deliverAt: new Date(shop.clock.now() + DAY) })
  return shop
}

async function withDeadRowOfWorker(): Promise<{ readonly system: OutboxSystem }> {
  const kit = openWiredWorkers()
  await kit.write({ key: 'k', data: 'k' })
  const worker = kit.start([kit.handler('h', () => Promise.reject(permanentError('refused')))])
  await kit.until(() => kit.isDead('k'))
  await worker.stop()
  return kit
}

async function daysLeft(system: OutboxSystem): Promise<number> {
  const expires = (await showEvent(system, K))?.row?.expires ?? 0
  return Math.round((expires * 1000 - (system.clock?.now() ?? 0)) / DAY)
}

describe.each([
  ['`discard` of a dead row', withDeadRow, discardAll],
  ["`discard` of a worker's dead row", withDeadRowOfWorker, discardAll],
  ['`discard --related` of a dead row', withDeadRow, (system: OutboxSystem) => discardRelated(system, K, WHY)],
  ['`forget` of a dead row', withDeadRow, forgetIt],
  ['`forget` of a scheduled event', withTimer, forgetIt],
])('%s', (_, open, operate) => {
  it.each([
    [90, [90]],
    [1, [1]],
    [90, [30, 90]],
    [21, []],
  ])('keeps the row for %i days if the sweepers report a keepRelayed of %j', async (expected, regions) => {
    const { system } = await open()
    for (const days of regions) {
      const beat = { at: 1, pending: 0, oldestPendingMs: 0, keepSeconds: days * 86_400 }
      await system.dynamo.send(new UpdateItemCommand(heartbeatUpdate(system.outboxTable ?? '', `eu-${days}`, beat)))
    }
    await operate(system)
    expect(await daysLeft(system)).toBe(expected)
  })
})

it('`discard` refuses if it may not read the retention', async () => {
  const shop = await withDeadRow()
  shop.operator.always(asks('Query', HEARTBEAT_PK), refused('AccessDeniedException'))
  await expect(discardAll(shop.system)).rejects.toThrow('Missing permission: dynamodb:Query')
  expect(await discardAll(shop.direct)).toMatchObject({ done: 1 })
})

it.each([
  ['a dead letter', (shop: WiredShop) => shop.run()],
  [
    'a message that SQS moved to the DLQ before any handler ran',
    ({ queue, deadLetters }: WiredShop) => {
      for (const { body, handle = '' } of queue.receive(1)) {
        deadLetters.accept({ MessageBody: body })
        queue.delete(handle)
      }
    },
  ],
])("`discard` of %s keeps its ledger row for the consumer's retention", async (_, giveUp) => {
  vi.stubEnv('LEDGER_KEEP_DAYS', '90')
  onTestFinished(() => void vi.unstubAllEnvs())
  const shop = openWiredShop({ fifo: false })
  shop.failOnly('pay k')
  await shop.order([1])
  const id = await shop.write({ key: 'k' })
  await shop.relayPending()
  await giveUp(shop)
  await discardAll(shop.system)
  const rows = shop.rows.items().filter(({ pk, closed }) => pk?.S === id && closed?.S === 'discarded')
  expect(rows.map(({ expires }) => Math.round((Number(expires?.N) * 1000 - shop.clock.now()) / DAY))).toEqual([90])
})
