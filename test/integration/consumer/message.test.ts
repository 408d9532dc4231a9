import { describe, expect, it } from 'vitest'
import { type Decode, readMessage } from '../../../src/consumer/message.ts'
import { encodeRerun } from '../../../src/event/codec.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'
import { eventId } from '../../support/identity.ts'
import { proves } from '../../support/project/cases.ts'
import { bodyOf, rowNames, START } from '../../support/setups/consumer-kit.ts'

const EVENT = { group: 'order-1', n: 3 }
const body = bodyOf(EVENT)
const id = eventId(rowNames(EVENT))
const wrap = (detail: unknown) =>
  JSON.stringify({
    version: '0',
    id: 'e-1',
    'detail-type': 'order.placed',
    source: 'test',
    account: '1',
    time: 't',
    region: 'r',
    resources: [],
    detail,
  })

describe("the consumer's parser for SQS messages", () => {
  it('takes the event id from the body, and the group from MessageGroupId', () => {
    const message = readMessage(sqsRecord({ body, groupId: 'test/order-1', receiveCount: 4 }))
    expect(message).toMatchObject({
      id,
      round: 0,
      group: 'test/order-1',
      groupId: 'test/order-1',
      receiveCount: 4,
    })
    expect(message.content).toMatchObject({ ok: true, event: { data: { n: 3 }, sequence: 3, group: 'order-1' } })
  })

  it(
    'unwraps an EventBridge envelope, and keeps the original body for dead-lettering',
    proves('event-bridge-wrapped'),
    () => {
      const wrapped = wrap(JSON.parse(body))
      const message = readMessage(sqsRecord({ body: wrapped }))
      expect(message).toMatchObject({
        id,
        group: id,
        body: wrapped,
        content: { ok: true, event: { id, type: 'order.placed' } },
      })
    },
  )

  it('does not mistake an event whose payload has a `detail-type` field for an EventBridge envelope', () => {
    const odd = bodyOf({ ...EVENT, data: { 'detail-type': 'x', detail: {} } })
    expect(readMessage(sqsRecord({ body: odd })).content).toMatchObject({ event: { data: { 'detail-type': 'x' } } })
  })

  it('uses the event id as the group on a standard queue', () => {
    const one = readMessage(sqsRecord({ body, messageId: 'm1' }))
    const two = readMessage(sqsRecord({ body, messageId: 'm2' }))
    const other = readMessage(sqsRecord({ body: bodyOf({ n: 9 }), messageId: 'm3' }))
    expect(one.group).toBe(two.group)
    expect(other.group).not.toBe(one.group)
    // On a standard queue, MessageGroupId identifies a tenant for fair queuing and implies no ordering.
    const fair = sqsRecord({ body, groupId: 'tenant', queueName: 'queue' })
    expect(readMessage(fair).group).toBe(id)
  })

  it('reads redrive and replay metadata from the `outbox` message attribute', () => {
    const rerun = { round: START, handlers: ['shop/reserve'], attempts: 8, reason: 'no \u{1f600} \uffff' }
    const text = encodeRerun(rerun)
    expect(text).toMatch(/^[ -~]+$/)
    expect(readMessage(sqsRecord({ body, attributes: { outbox: text } }))).toMatchObject({ round: START, rerun })
    expect(readMessage(sqsRecord({ body, attributes: { outbox: 'nonsense' } })).rerun).toBeUndefined()
  })

  it('identifies an external CloudEvent by its source and id', () => {
    const foreign = JSON.stringify({
      specversion: '1.0',
      id: '7',
      source: '/other/shop',
      type: 'order.placed',
      data: 1,
    })
    expect(readMessage(sqsRecord({ body: foreign, messageId: 'm1' }))).toMatchObject({
      id: '/other/shop/7',
      round: 0,
      content: { ok: true },
    })
  })

  const read = (value: unknown, decode?: Decode) =>
    readMessage(sqsRecord({ body: JSON.stringify(value), messageId: 'm1' }), decode)

  it('parses EventBridge events from other services', () => {
    const detail = { bucket: { name: 'photos' } }
    const change = {
      id: 'e-7',
      source: 'aws.s3',
      'detail-type': 'Object Created',
      time: '2027-01-15T08:00:00Z',
      detail,
    }
    const { id: eventId, source, time } = change
    const event = { id: eventId, source, type: 'Object Created', time, data: detail, headers: {} }
    expect(read(change)).toMatchObject({ id: 'aws.s3/e-7', content: { ok: true, event } })
  })

  it('parses SNS notifications, and unwraps an event inside one', () => {
    const TopicArn = 'arn:aws:sns:eu-west-1:123456789012:payments'
    const notify = (Message: string) => ({ Type: 'Notification', MessageId: 'n-1', TopicArn, Message, Timestamp: 't' })
    expect(read(notify('{"paid":7}')).content).toEqual({
      ok: true,
      event: { id: 'n-1', source: TopicArn, type: 'payments', time: 't', data: { paid: 7 }, headers: {} },
    })
    expect(read(notify('paid')).content).toMatchObject({ event: { data: 'paid' } })
    expect(read(notify(body))).toMatchObject({ id, content: { event: { type: 'order.placed' } } })
    expect(read(notify(wrap(JSON.parse(body))))).toMatchObject({ id })
    const decode: Decode = (text) => ({ id: '1', source: 'old', type: 'paid', data: text })
    expect(read(notify('paid'), decode)).toMatchObject({
      id: 'old/1',
      content: { event: { type: 'paid', data: 'paid' } },
    })
  })

  it("passes a body in an unrecognized format to the user's `decode` function", () => {
    const decode: Decode = (text, { messageId }) => {
      const { kind, ...data } = JSON.parse(text)
      return kind === undefined ? undefined : { id: messageId, source: 'old-shop', type: kind, data }
    }
    expect(read({ kind: 'paid', total: 7 }, decode)).toMatchObject({
      id: 'old-shop/m1',
      content: { ok: true, event: { id: 'm1', type: 'paid', data: { total: 7 }, headers: {} } },
    })
    const reason = (body: string) => readMessage(sqsRecord({ body }), decode).content
    expect(reason('{')).toMatchObject({ ok: false, reason: expect.stringMatching(/^decode failed: SyntaxError: /) })
    expect(reason('{"kind":""}')).toEqual({ ok: false, reason: 'decode returned no id, source or type' })
    expect(reason('{}')).toEqual({ ok: false, reason: 'the body is not a CloudEvents 1.0 event' })
  })

  it('keeps valid string and binary message attributes, and drops malformed ones', () => {
    const attributes = {
      text: { dataType: 'String', stringValue: '' },
      bytes: { dataType: 'Binary', binaryValue: 'AQ==' },
      both: { dataType: 'Binary', stringValue: 'x', binaryValue: 'AQ==' },
      emptyBytes: { dataType: 'String', stringValue: 'x', binaryValue: '' },
      neither: { dataType: 'String' },
      untyped: { stringValue: 'x' },
      number: { dataType: 'Number', stringValue: 7 },
      nothing: null,
    }
    const record = { ...sqsRecord({ body }), messageAttributes: attributes }
    expect(readMessage(record as never).attributes).toEqual({
      text: { dataType: 'String', stringValue: '' },
      bytes: { dataType: 'Binary', binaryValue: 'AQ==' },
      both: { dataType: 'Binary', binaryValue: 'AQ==' },
      emptyBytes: { dataType: 'String', stringValue: 'x' },
    })
  })
})
