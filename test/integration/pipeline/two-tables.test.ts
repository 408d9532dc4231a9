import { afterAll, beforeAll, expect, it } from 'vitest'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { type LocalAws, startLocalAws } from '../../../src/testing/kit/local-aws.ts'
import { waitFor } from '../../../src/testing/wait.ts'
import { silent } from '../../support/setups/pipeline.ts'

let services: readonly LocalAws[]
beforeAll(async () => {
  services = await Promise.all([startLocalAws(), startLocalAws()])
})
afterAll(() => Promise.all(services.map((aws) => aws.stop())))

it('events with the same key from two outbox tables are both delivered through a shared queue', async () => {
  const [first, second] = services as [LocalAws, LocalAws]
  const { sqs: client, clock } = first
  const queue = await first.createQueue('shared', { deadLetter: true })
  const handled: unknown[] = []
  const handle = on('order.placed', 'count', ({ data }) => void handled.push(data))
  first.startConsumer({ queue, name: 'shop', handlers: [handle], logger: silent })
  const routes = [{ to: createSqsPublisher({ client, queueUrl: queue.url }) }]
  for (const aws of services) await aws.startRelay({ routes, logger: silent })
  const write = (aws: LocalAws, key: string, group?: string) =>
    createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock }).transact({
      events: [{ source: 'shop', type: 'order.placed', data: key, key, group }],
    })
  const all = () => handled.toSorted()
  for (const aws of services) await write(aws, 'order-1')
  for (const aws of services) await write(aws, 'order-2', 'customer-1')
  await waitFor(() => handled.length === 4)
  expect(all()).toEqual(['order-1', 'order-1', 'order-2', 'order-2'])
  await write(first, 'order-3', 'customer-1')
  await first.idle()
  // Purging the local queue clears its deduplication ids, which simulates the end of the five-minute SQS deduplication
  // window.
  first.queue(queue.url).purge()
  await write(second, 'order-3', 'customer-1')
  await waitFor(() => handled.length === 6)
  expect(all().slice(4)).toEqual(['order-3', 'order-3'])
})
