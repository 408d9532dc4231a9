import { expect, it, vi } from 'vitest'
import { createSqsQueue } from '../../../src/consumer/sqs-queue.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'
import { bodyOf, createConsumerKit, START } from '../../support/setups/consumer-kit.ts'

const Records = [1, 2].map((n) => sqsRecord({ body: bodyOf({ n }), groupId: `g${n}`, sentAt: START }))

function open() {
  const seen: unknown[] = []
  const ship = on('order.placed', 'ship', ({ data }) => {
    seen.push(data)
    if (seen.length === 2) throw new Error('the second one fails')
  })
  return { seen, ...createConsumerKit({ handlers: [ship] }) }
}

it.each([
  ['null', null],
  ['undefined', undefined],
  ['an empty object', {}],
  ['an object with a mocked `getRemainingTimeInMillis`', { getRemainingTimeInMillis: vi.fn() }],
  ['a proxy that mocks every property', new Proxy({}, { get: () => vi.fn() })],
])('a consumer with a mocked SQS client accepts %s as its Lambda context', async (_, context) => {
  const { seen, consumerWith, sqs } = open()
  const send = vi.fn()
  const queue = createSqsQueue({ client: { send } as never, deadLetterQueueUrl: sqs.deadLetterUrl })
  const { batchItemFailures } = await consumerWith({ queue })({ Records }, context as never)
  expect(seen).toEqual([{ n: 1 }, { n: 2 }])
  expect(batchItemFailures).toEqual([{ itemIdentifier: Records[1]?.messageId }])
  // The context gives no remaining time, so the lease must outlast Lambda's longest timeout.
  expect(send.mock.calls[0]?.[0].input.Entries[0].VisibilityTimeout).toBeGreaterThan(1800)
})

it('a consumer logs a warning and runs no handler if SQS rejects made-up receipt handles', async () => {
  const { seen, consumer, lines } = open()
  const { batchItemFailures } = await consumer({ Records }, { getRemainingTimeInMillis: () => 30_000 })
  expect(seen.length).toEqual(0)
  expect(batchItemFailures.length).toEqual(2)
  expect(lines).toEqual([
    { level: 'warn', message: expect.stringContaining('SQS refused the receipt handle'), fields: { messages: 2 } },
  ])
})
