import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { expect, it, vi } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { openPage } from './open-page.ts'

it("the sample's relay and sweeper deliver events to an SQS queue and an EventBridge bus", async () => {
  const { aws, open, text } = await openPage('docs/reference/own-resources.md')
  const queue = await aws.createQueue('stock')
  vi.stubEnv('QUEUE_URL', queue.url)
  const accepted = { FailedEntryCount: 0, Entries: [{ EventId: 'e-1' }] }
  const send = vi.spyOn(EventBridgeClient.prototype, 'send').mockImplementation(async () => accepted)
  const { relay, sweeper } = await open('relay.ts')
  const outbox = createOutbox()
  await outbox.transact({ events: [{ source: 'shop', type: 'order.placed', data: {} }] })

  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3 * 60_000 })
  expect(await sweeper()).toMatchObject({ relayed: 1 })
  const [, filter = ''] = /^```json\n([^`]+)\n```$/m.exec(text) ?? []
  await aws.startRelay({ handler: relay, mapping: { filter: JSON.parse(filter) } })
  await outbox.transact({ events: [{ source: 'stock', type: 'stock.reserved', data: {} }] })
  await aws.idle()
  expect(aws.queue(queue.url).depth().visible).toBe(1)
  const Entries = [expect.objectContaining({ EventBusName: 'shop', DetailType: 'stock.reserved' })]
  expect(send.mock.lastCall?.[0].input).toEqual({ Entries })
})
