import { expect, it } from 'vitest'
import { on } from '../../../src/consumer/index.ts'
import { createOutbox } from '../../../src/index.ts'
import { startLocalAws, waitFor } from '../../../src/testing/index.ts'

it("the test kit's relay needs no sweeper to deliver a backlog or scheduled events", async () => {
  await using aws = await startLocalAws()
  const { transact } = createOutbox({ client: aws.dynamo, tableName: aws.outboxTable, clock: aws.clock })
  const event = (data: number, more: object) => ({ source: 'shop', type: 'tick', data, ...more })
  const numbers = Array.from({ length: 40 }, (_, n) => n)
  await transact({ events: numbers.map((n) => event(n, { group: 'Zürich 7' })) })
  const queue = await aws.createQueue('ticks', { deadLetter: true })
  const handled: unknown[] = []
  aws.startConsumer({ queue, name: 'shop', handlers: [on('tick', 'note', ({ data }) => void handled.push(data))] })
  await aws.startRelay({ queue })
  await aws.idle()
  expect(handled).toEqual(numbers)

  await transact({ events: [900, 69_000].map((ms) => event(ms, { deliverAt: new Date(aws.clock.now() + ms) })) })
  await waitFor(() => handled.includes(900))
  await aws.idle()
  expect(aws.queue('relay-1-wake-ups').depth().delayed).toBe(1)
  expect(await aws.skipToNextEvent()).toBe(true)
  expect(handled).toEqual([...numbers, 900, 69_000])
})
