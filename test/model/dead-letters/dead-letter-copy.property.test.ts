import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { deadLetterCopy } from '../../../src/consumer/dead-letter.ts'
import { readMessage } from '../../../src/consumer/message.ts'
import type { SqsAttribute } from '../../../src/consumer/queue.ts'
import { RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { runs } from '../runs.ts'

/** The maximum size of an SQS message, which counts the body and each attribute's name, type and value. */
const MAX_BYTES = 1_048_576
const MAX_ATTRIBUTES = 10

const text = fc.string({ unit: 'binary', minLength: 1, maxLength: 40 })
const attributes = fc.dictionary(fc.stringMatching(/^[a-z]{1,10}$/), text, { maxKeys: MAX_ATTRIBUTES })
/**
 * How many bytes the message stays below the size limit. Small values are favored, because then not all attributes fit
 * in the DLQ copy.
 */
const room = fc.oneof(fc.constantFrom(0, 1), fc.nat({ max: 2000 }), fc.nat({ max: MAX_BYTES }))

it('a message copied to the DLQ always fits the SQS size and attribute limits', async () => {
  const property = fc.property(attributes, room, text, (given, left, failure) => {
    const messageAttributes = Object.fromEntries(
      Object.entries(given).map(([name, stringValue]) => [name, { dataType: 'String', stringValue }]),
    )
    const body = 'x'.repeat(Math.max(1, MAX_BYTES - bytesOf(messageAttributes) - left))
    const message = readMessage({
      messageId: 'm',
      receiptHandle: 'h',
      body,
      attributes: { ApproximateReceiveCount: '1', MessageGroupId: 'g' },
      messageAttributes,
      eventSourceARN: 'arn:aws:sqs:eu-west-1:1:q.fifo',
    })
    const row = { id: 'm', name: 'c/h', token: 't', status: 'failed', attempts: 8, round: 7, failure } as const
    const copy = deadLetterCopy(message, row)
    const names = Object.keys(copy.attributes)
    expect(copy.body === body).toEqual(true)
    expect(copy.groupId).toEqual('g')
    expect(Buffer.byteLength(copy.body) + bytesOf(copy.attributes)).toBeLessThanOrEqual(MAX_BYTES)
    expect(names.length).toBeLessThanOrEqual(MAX_ATTRIBUTES)
    // The package's own attribute is dropped last. If even that does not fit, the copy has none of the sender's
    // attributes either.
    if (left >= 2000) expect(names).toContain(RERUN_ATTRIBUTE)
    if (!names.includes(RERUN_ATTRIBUTE)) expect(names).toEqual([])
  })
  await fc.assert(property, runs(100))
})

function bytesOf(of: Readonly<Record<string, SqsAttribute>>): number {
  return Object.entries(of).reduce((sum, [name, { dataType, stringValue = '' }]) => {
    return sum + Buffer.byteLength(name + dataType + stringValue)
  }, 0)
}
