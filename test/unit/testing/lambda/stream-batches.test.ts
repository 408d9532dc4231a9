import { describe, expect, it } from 'vitest'
import { judgeQueueResponse } from '../../../../src/testing/lambda/queue-source.ts'
import { judgeStreamResponse, nextStep } from '../../../../src/testing/lambda/stream-batches.ts'
import { streamRecord } from '../../../../src/testing/lambda-events.ts'

const batch = [8, 9, 10, 11].map((sequence) => streamRecord({ sequence }))
const report = (...items: unknown[]) => ({ batchItemFailures: items.map((itemIdentifier) => ({ itemIdentifier })) })

describe('a partial batch response', () => {
  it('determines which stream records or SQS messages are retried', () => {
    const [, second, third, fourth] = batch.map(({ dynamodb }) => dynamodb.SequenceNumber)
    expect(judgeStreamResponse(batch, report(fourth, second, third))).toEqual({ status: 'partial', from: 9n })
    expect(judgeQueueResponse(['a', 'b', 'c'], report('b'))).toEqual(['a', 'c'])
  })

  it.each([undefined, null, '', {}, { batchItemFailures: null }, { batchItemFailures: [] }])(
    'with the empty value %j means success',
    (response) => {
      expect(judgeStreamResponse(batch, response)).toEqual({ status: 'success' })
      expect(judgeQueueResponse(['a', 'b'], response)).toEqual(['a', 'b'])
    },
  )

  it.each([
    report(''),
    report(null),
    report(123),
    report('a', 'not in the batch'),
    { batchItemFailures: [{ id: '1' }] },
    { batchItemFailures: 'all' },
    'text',
    5,
  ])('with the malformed value %j fails the whole batch', (response) => {
    expect(judgeStreamResponse(batch, response)).toEqual({ status: 'failure' })
    expect(judgeQueueResponse(['a', 'b'], response)).toEqual([])
  })
})

describe('an emulated stream batch with `maxRetries: 2`', () => {
  const failure = { status: 'failure' } as const
  const partial = (from: bigint) => ({ status: 'partial', from }) as const
  const again = (from: number, retries: number) => [{ records: batch.slice(from), retries }]

  it.each([
    ['is retried if it fails', 0, failure, false, { step: 'retry', attempts: again(0, 1), split: false }],
    [
      'is retried from the failed record after a partial failure',
      1,
      partial(10n),
      false,
      { attempts: again(2, 2), split: false },
    ],
    [
      'drops the remaining records after a partial failure in its last retry',
      2,
      partial(10n),
      false,
      { records: batch.slice(2) },
    ],
    [
      'counts no retry if the `bisect` option splits it after a partial failure',
      2,
      partial(9n),
      true,
      { attempts: again(1, 2), split: true },
    ],
    [
      'counts a retry if its first record fails, even with the `bisect` option',
      1,
      partial(8n),
      true,
      { attempts: again(0, 2), split: false },
    ],
  ] as const)('%s', (_, retries, verdict, bisect, step) => {
    expect(nextStep({ records: batch, retries }, verdict, { maxRetries: 2, bisect })).toMatchObject(step)
  })
})
