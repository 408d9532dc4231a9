import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { readMessage } from '../../../src/consumer/message.ts'
import type { ConsumerQueue, SqsRecord } from '../../../src/consumer/queue.ts'
import { RERUN_ATTRIBUTE } from '../../../src/event/codec.ts'
import { on } from '../../../src/handler/define/handler.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'
import { runs } from '../../model/runs.ts'
import { json } from '../../support/any-event.ts'
import { proves } from '../../support/project/cases.ts'
import { bodyOf, createConsumerKit, FUNCTION_MS } from '../../support/setups/consumer-kit.ts'
import { SECRET, textOf } from './hostile-things.ts'

const GOOD = { n: 1 }
/** The length of the deeply nested test bodies, just under the SQS limit of 1 MiB. */
const DEEP = 1_000_000
const wrap = (members: object) =>
  JSON.stringify({ version: '0', 'detail-type': 'order.placed', source: 's', ...members })
const cloudEvent = (members: object) =>
  JSON.stringify({ specversion: '1.0', id: 'x', source: '/x', type: 'order.placed', ...members })
const EVENT = JSON.parse(bodyOf(GOOD))
const attribute = (value: unknown): Partial<SqsRecord> =>
  ({ messageAttributes: { [RERUN_ATTRIBUTE]: value } }) as Partial<SqsRecord>
const text = (stringValue: unknown) => attribute({ dataType: 'String', stringValue })
const rerun = (value: unknown) => text(JSON.stringify(value))

/** Bodies that never reach a handler. */
const UNREADABLE: ReadonlyArray<[title: string, ...bodies: string[]]> = [
  ['empty or blank', '', ' '],
  ['a truncated event, or two concatenated events', bodyOf(GOOD).slice(0, -1), bodyOf(GOOD).repeat(2)],
  ['an event wrapped in an array or a JSON string', `[${bodyOf(GOOD)}]`, JSON.stringify(bodyOf(GOOD))],
  ['JSON that is not an event, or text that is not JSON', '1e999', 'null', '<event/>', '"\ud800'],
  ['an event nested under a `__proto__` property', `{"__proto__":${cloudEvent({})}}`],
  ['CloudEvents 0.3', cloudEvent({ specversion: '0.3' })],
  [
    'an event with an invalid id, source or type',
    ...[{ id: '' }, { source: {} }, { type: ['order.placed'] }].map(cloudEvent),
  ],
  ['a megabyte of brackets', '['.repeat(DEEP), '['.repeat(DEEP / 2) + ']'.repeat(DEEP / 2)],
  [
    'a megabyte of nested objects in an EventBridge envelope',
    wrap({ detail: 0 }).replace('0}', `${'{"a":'.repeat(DEEP / 8)}1${'}'.repeat(DEEP / 8)}}`),
  ],
  ['an EventBridge envelope without an event', ...[null, bodyOf(GOOD), [EVENT]].map((detail) => wrap({ detail }))],
  ['an EventBridge envelope inside another envelope', wrap({ detail: JSON.parse(wrap({ detail: EVENT })) })],
  ['an EventBridge envelope whose `detail-type` is a number', wrap({ 'detail-type': 1, detail: EVENT })],
]

/** Records with a valid body, in which other parts are missing or have the wrong type. */
const ODD_PARTS: ReadonlyArray<[title: string, ...parts: object[]]> = [
  [
    'missing or malformed attribute maps',
    ...[undefined, null, 'text'].map((odd) => ({ messageAttributes: odd, attributes: odd })),
  ],
  [
    'a receive count and a group id of the wrong type',
    { attributes: { ApproximateReceiveCount: {}, MessageGroupId: 5 } },
  ],
  ['a receive count of -1', { attributes: { ApproximateReceiveCount: '-1' } }],
  ['no queue ARN or no receipt handle', { eventSourceARN: undefined }, { receiptHandle: null }],
  ['an `outbox` message attribute of the wrong type', attribute(null), attribute(5), text(5)],
  ['a binary `outbox` message attribute', attribute({ dataType: 'Binary', binaryValue: 'AAA=' })],
  ['invalid JSON in the `outbox` message attribute', text('{'), text('['.repeat(DEEP))],
  [
    'redrive metadata that names no handlers',
    ...[null, {}, [1, ['shop/rerun']], { round: 1, handlers: [] }].map(rerun),
  ],
  [
    'a malformed handler list in its redrive metadata',
    ...['shop/rerun', [{}]].map((handlers) => rerun({ round: 1, handlers })),
  ],
  [
    'an invalid `round` counter in its redrive metadata',
    ...['1', -1, 2 ** 53, 2 ** 53 - 1].map((round) => rerun({ round, handlers: ['shop/rerun'] })),
  ],
  [
    'a malformed attempt count and reason in its redrive metadata',
    rerun({ round: 1, handlers: ['shop/rerun'], attempts: {}, reason: 5 }),
  ],
]

/** Invalid lists of handler names for the message attribute that selects the handlers of a redrive or replay. */
const ODD_NAMES: ReadonlyArray<[title: string, ...handlers: (readonly string[])[]]> = [
  ['invalid handler names', [''], ['shop/no te'], ['shop/😀'], ['shop/\u0000'], [`shop/${'x'.repeat(125)}`]],
  ['too many handlers', ...[101, 250_000].map((length) => Array.from({ length }, (_, n) => `shop/h${n}`))],
]

function kit() {
  const handled: unknown[] = []
  const rerun = on('order.placed', 'rerun', (event) => void handled.push(event.data))
  const made = createConsumerKit({ handlers: [rerun] })
  // Stub `setVisibility`, because the fake queue would reject the receipt handles of hand-built records.
  const queue: ConsumerQueue = { ...made.options.queue, setVisibility: async (_, all) => all.map(() => 'changed') }
  const consumer = made.consumerWith({ queue })
  /**
   * Invokes the consumer with these records plus a valid record of another group. Returns the ids of the batch item
   * failures.
   */
  const hand = async (...odd: readonly unknown[]) => {
    const good = sqsRecord({ body: bodyOf(GOOD), groupId: 'good', messageId: 'good' })
    const context = { getRemainingTimeInMillis: () => FUNCTION_MS }
    const { batchItemFailures } = await consumer({ Records: [...odd, good] as SqsRecord[] }, context)
    return batchItemFailures.map(({ itemIdentifier }) => itemIdentifier)
  }
  return { ...made, handled, hand, stubbed: consumer }
}

const recordOf = (parts: object, body = bodyOf({ n: 2 })) => ({
  ...sqsRecord({ body, groupId: 'odd', messageId: 'odd' }),
  ...parts,
})

describe('an SQS message', () => {
  it.each(UNREADABLE)('never reaches a handler if its body is %s', proves('poison-record'), async (_, ...bodies) => {
    for (const body of bodies) {
      const { hand, handled, deadLetters, lines } = kit()
      // The DLQ rejects a body that is empty, too large or invalid Unicode. Such a message becomes the only batch item
      // failure instead.
      const isKept = body === '' || body.length > 1_048_576 || !body.isWellFormed()
      expect(await hand(recordOf({}, body))).toEqual(isKept ? ['odd'] : [])
      expect(handled).toEqual([GOOD])
      if (!isKept) expect(deadLetters()).toMatchObject([{ body, rerun: { handlers: ['shop/-'] } }])
      expect(textOf(lines)).not.toContain('order.placed')
    }
  })

  it.each(ODD_PARTS)('is handled normally even if it has %s', async (_, ...odd) => {
    for (const parts of odd) {
      const { hand, handled, deadLetters } = kit()
      expect(await hand(recordOf(parts))).toEqual([])
      expect(handled).toHaveLength(2)
      expect(deadLetters()).toEqual([])
    }
  })

  it.each(ODD_NAMES)('goes to the DLQ if its redrive metadata lists %s', async (_, ...odd) => {
    for (const handlers of odd) {
      const { hand, handled, deadLetters, store } = kit()
      expect(await hand(recordOf(rerun({ round: 1, handlers })))).toEqual([])
      expect(handled).toEqual([GOOD])
      expect(deadLetters()).toMatchObject([{ rerun: { handlers: ['shop/-'] } }])
      expect(store.all().length).toBe(2)
    }
  })

  it('is sent to the DLQ without its malformed message attributes', async () => {
    const { hand, sqs } = kit()
    const odd = { a: null, b: 5, c: {}, d: { dataType: 'String' }, e: { dataType: 'String', stringValue: null } }
    const fine = { dataType: 'String', stringValue: 'x', binaryValue: null, stringListValues: [] }
    expect(await hand(recordOf({ messageAttributes: { ...odd, fine } }, 'nonsense'))).toEqual([])
    const [letter] = sqs.deadLetters.receive(10)
    expect(Object.keys(letter?.attributes ?? {})).toEqual(['fine', RERUN_ATTRIBUTE])
  })

  it('without a `messageId` makes Lambda retry the whole batch', async () => {
    for (const record of [null, undefined, 5, ...[undefined, '', 5].map((messageId) => recordOf({ messageId }))]) {
      const { hand, handled, store } = kit()
      expect(await hand(record)).toEqual([''])
      expect(handled).toEqual([GOOD])
      expect(store.all().length).toBe(1)
    }
  })

  it('with an unusual event id or type does not affect the rest of the batch', async () => {
    const { hand, handled, deadLetters } = kit()
    const id = '/ :#\u0000😀\u2028__proto__'.repeat(20)
    expect(await hand(recordOf({ messageId: 'm-1' }, cloudEvent({ id, subject: id, data: id })))).toEqual([])
    expect(await hand(recordOf({ messageId: 'm-2' }, cloudEvent({ id, type: 'constructor' })))).toEqual([])
    expect(handled).toEqual([id, GOOD])
    expect(deadLetters()).toMatchObject([{ rerun: { handlers: ['shop/-'] } }])
  })

  it('is dead-lettered without retries if its data is nested 100,000 levels deep', async () => {
    const { hand, handled, deadLetters } = kit()
    const data = `${'['.repeat(1e5)}${']'.repeat(1e5)}`
    expect(await hand(recordOf({}, cloudEvent({ data: 0 }).replace(/0}$/, `${data}}`)))).toEqual([])
    expect(handled).toEqual([GOOD])
    expect(deadLetters()).toMatchObject([{ rerun: { attempts: 1, reason: expect.stringContaining('1000 levels') } }])
  })
})

describe('readMessage', () => {
  it('never throws on arbitrary records, and always returns correctly typed fields', async () => {
    const nasty = fc.oneof(json, fc.constant(undefined), fc.string({ unit: 'binary' }))
    const jsonText = json.map((value) => JSON.stringify(value))
    const one = fc.oneof(nasty, fc.record({ dataType: nasty, stringValue: nasty, binaryValue: nasty }))
    const messageAttributes = fc.oneof(nasty, fc.dictionary(fc.constantFrom('outbox', 'a', '__proto__'), one))
    const attributes = fc.oneof(
      nasty,
      fc.record({ ApproximateReceiveCount: nasty, SentTimestamp: nasty, MessageGroupId: nasty }),
    )
    const texts = { messageId: nasty, receiptHandle: nasty, eventSourceARN: nasty, body: fc.oneof(nasty, jsonText) }
    const record = fc.record({ ...texts, attributes, messageAttributes }, { requiredKeys: [] })
    await fc.assert(
      fc.property(fc.oneof(nasty, record), (given) => {
        const message = readMessage(given as unknown as SqsRecord)
        const texts = [message.id, message.messageId, message.body, message.group, message.groupId, message.queueArn]
        expect(texts.every((text) => typeof text === 'string')).toBe(true)
        expect(message.receiveCount).toBeGreaterThanOrEqual(1)
        expect(Number.isSafeInteger(message.round)).toBe(true)
        for (const { dataType, stringValue, binaryValue } of Object.values(message.attributes)) {
          expect(typeof dataType).toEqual('string')
          expect(typeof (stringValue ?? binaryValue)).toEqual('string')
        }
      }),
      { ...runs(1), numRuns: 500 },
    )
  })

  it('uses the defaults for a receive count and a time that cannot be converted to numbers', () => {
    const attributes = { ApproximateReceiveCount: { toString: 0 }, SentTimestamp: { toString: 0 } }
    expect(readMessage({ attributes } as never)).toMatchObject({ receiveCount: 1, sentAt: 0 })
  })

  it.each([1_700_000_000_000, 1_700_000_000_000n, new Date(1_700_000_000_000)])('reads the time %o', (time) => {
    expect(readMessage({ attributes: { SentTimestamp: time } } as never).sentAt).toBe(1_700_000_000_000)
  })
})

describe('invoking the consumer', () => {
  it.each([undefined, null, 5, {}, { Records: null }, { Records: SECRET }])(
    'with %j instead of an SQS event throws INVALID_USE',
    async (event) => {
      const { consumer } = kit()
      const context = { getRemainingTimeInMillis: () => FUNCTION_MS }
      const refused = consumer(event as never, context)
      await expect(refused).rejects.toMatchObject({ code: 'INVALID_USE', message: expect.stringContaining('SQS') })
      await expect(refused).rejects.not.toThrow(SECRET)
    },
  )

  const context = { getRemainingTimeInMillis: () => FUNCTION_MS }

  describe.each([
    ['SNS', { EventSource: 'aws:sns', Sns: { MessageId: 'm', Message: bodyOf(GOOD) } }],
    ['S3', { eventSource: 'aws:s3', s3: { object: { key: 'k' } } }],
    ['DynamoDB Streams', { eventSource: 'aws:dynamodb', dynamodb: {} }],
    ['Kinesis', { eventSource: 'aws:kinesis', kinesis: {} }],
  ])('with records of %s', (_, record) => {
    it('throws INVALID_USE, because a success would lose them', async () => {
      await expect(kit().consumer({ Records: [record, record] } as never, context)).rejects.toMatchObject({
        code: 'INVALID_USE',
        message: expect.stringContaining('Check what invokes it'),
      })
    })

    it('still handles an SQS message in the same batch', async () => {
      const { hand, handled } = kit()
      await hand(record)
      expect(handled).toEqual([GOOD])
    })

    it('handles those to which a wrapper has added `messageId` and `body`', async () => {
      const { stubbed, handled } = kit()
      await stubbed({ Records: [{ ...record, messageId: 'm', body: bodyOf(GOOD) }] } as never, context)
      expect(handled).toEqual([GOOD])
    })
  })

  it.each(
    [[], [null], [{}], [{ eventSource: 'aws:sqs' }], [{ eventSource: 'poller' }]].map((Records) => ({ Records })),
  )('with %j does not throw', async (event) => {
    expect(await kit().consumer(event as never, context)).toHaveProperty('batchItemFailures')
  })
})
