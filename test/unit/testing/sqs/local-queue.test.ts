import { describe, expect, it } from 'vitest'
import { createQueueRegistry } from '../../../../src/testing/sqs/local-queue.ts'
import { systemAttributes } from '../../../../src/testing/sqs/sqs-actions.ts'
import { testClock } from '../../../support/clock.ts'

describe.each([
  ['standard', '', 100_000],
  ['FIFO', '.fifo', 140_000],
])('a message that a %s queue moves to its DLQ', (_, suffix, expiresAfterMs) => {
  /** Sends a message, receives it after 5 seconds, and has it moved after 40. */
  function move() {
    const clock = testClock()
    const queues = createQueueRegistry(clock)
    const dead = queues.create(`dead${suffix}`, { MessageRetentionPeriod: '100' })
    const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: dead.arn, maxReceiveCount: 1 })
    const queue = queues.create(`queue${suffix}`, { RedrivePolicy })
    const start = clock.now()
    queue.accept({ MessageBody: 'a', MessageGroupId: 'g' })
    clock.advance(5000)
    queue.receive(1)
    clock.advance(35_000)
    queue.receive(1)
    return { clock, queue, dead, start }
  }

  it('keeps both timestamps, unlike a message that is sent there', () => {
    const { clock, queue, dead, start } = move()
    dead.accept({ MessageBody: 'b', MessageGroupId: 'g' })
    clock.advance(1000)
    expect(dead.receive(10).map(systemAttributes)).toMatchObject([
      {
        SentTimestamp: String(start),
        ApproximateFirstReceiveTimestamp: String(start + 5000),
        DeadLetterQueueSourceArn: queue.arn,
      },
      { SentTimestamp: String(start + 40_000), ApproximateFirstReceiveTimestamp: String(start + 41_000) },
    ])
  })

  it(`expires ${expiresAfterMs} ms after it was first sent`, () => {
    const { clock, dead, start } = move()
    clock.advance(start + expiresAfterMs - 1 - clock.now())
    expect(dead.depth().visible).toBe(1)
    clock.advance(1)
    expect(dead.depth().visible).toBe(0)
  })
})
