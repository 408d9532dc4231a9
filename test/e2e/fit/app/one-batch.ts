import assert from 'node:assert/strict'
import { createOutbox } from 'dynamodb-outbox'
import { type LambdaHandler, type SqsEvent, startLocalAws } from 'dynamodb-outbox/testing'

export const CUSTOMERS = [...'0123456789']

/** Gives a consumer one batch with an event for each customer, who is also the event's group. Waits for the retries. */
export async function runOneBatch(
  createHandler: () => LambdaHandler<SqsEvent> | Promise<LambdaHandler<SqsEvent>>,
  producer: Parameters<typeof createOutbox>[0] = {},
): Promise<void> {
  const aws = await startLocalAws()
  try {
    Object.assign(process.env, aws.env)
    const queue = await aws.createQueue('orders.fifo', { deadLetter: true })
    await aws.startRelay({ queue })
    const outbox = createOutbox(producer)
    await outbox.transact({
      events: CUSTOMERS.map((group) => ({ source: 'shop', type: 'order.placed', group, data: {} })),
    })
    await aws.idle()

    const handler = await createHandler()
    const sizes: number[] = []
    const consumer: LambdaHandler<SqsEvent> = (event, context) => {
      sizes.push(event.Records.length)
      return handler(event, context)
    }
    aws.startConsumer({ queue, consumer })
    await aws.advanceTime(600_000)
    assert.equal(sizes[0], CUSTOMERS.length)
  } finally {
    await aws.stop()
  }
}

/** Returns a function that waits until each customer's handler has called it, so that their runs overlap. */
export function createBarrier(): () => Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>()
  let arrived = 0
  return () => {
    if (++arrived === CUSTOMERS.length) resolve()
    return promise
  }
}
