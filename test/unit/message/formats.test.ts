import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { CloudEvent } from 'cloudevents'
import { describe, expect, it, vi } from 'vitest'
import { checkReadingOptions, type ReadingOptions, readMessage } from '../../../src/consumer/message.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createFakeEventBridge } from '../../../src/testing/fake-event-bridge.ts'
import { sqsRecord } from '../../../src/testing/lambda-events.ts'

const BOM = '\uFEFF'
const cloudEvent = (data: string) => `{"specversion": "1.0", "id": "1", "source": "/s", "type": "t", "data": ${data}}`
const binary = (data: Buffer, datacontenttype?: string) =>
  JSON.stringify(new CloudEvent({ source: '/s', type: 't', data, ...(datacontenttype && { datacontenttype }) }))
const fromBus = (detail: string, source = 'crm') =>
  `{"id":"b","source":"${source}","detail-type":"t","account":"42","resources":["arn:x"],"detail":${detail}}`
const attributes = { Subject: 'Hello', MessageAttributes: { tenant: { Type: 'String', Value: 'a' } } }
const fromTopic = (Message: string) =>
  JSON.stringify({ Type: 'Notification', MessageId: 'n', TopicArn: 'arn:aws:sns:r:1:news', Message, ...attributes })
const fromPipe = (body: string) => JSON.stringify({ messageId: 'p', eventSource: 'aws:sqs', body })

/**
 * Returns message bodies that carry the JSON string `data` in different envelopes: CloudEvents, EventBridge, SNS and
 * Pipes.
 */
const waysOf = (data: string) => [
  cloudEvent(data),
  BOM + cloudEvent(data),
  fromBus(data),
  fromBus(cloudEvent(data)),
  fromTopic(data),
  fromTopic(BOM + data),
  fromTopic(BOM + cloudEvent(data)),
  fromPipe(fromTopic(fromBus(data))),
  binary(Buffer.from(BOM + data), 'application/vnd.shop+json; charset=utf-8'),
]

const read = (body: string, options?: ReadingOptions) => readMessage(sqsRecord({ body }), options)
function dataOf(body: string, options?: ReadingOptions) {
  const { content } = read(body, options)
  return content.ok ? content.event.data : `dead: ${content.reason}`
}

describe('a payload from a third-party producer', () => {
  it.each([
    ['9007199254740993', '9007199254740993', 9007199254740993n],
    ['-1700000000000000000', '-1700000000000000000', -1700000000000000000n],
    ['0.123456789012345678901', '0.123456789012345678901', '0.123456789012345678901'],
    ['1E400', '1E400', '1E400'],
    ['9007199254740991', 9007199254740991, 9007199254740991],
    ['0.10000000000000001', 0.1, 0.1],
    ['19.990000000000000000', 19.99, 19.99],
    ['1.5e+300', 1.5e300, 1.5e300],
  ])('has the number %s parsed according to the `largeNumbers` option', (text, standard, asBigint) => {
    for (const body of waysOf(`{"ids": [${text}]}`)) {
      expect(dataOf(body)).toEqual({ ids: [standard] })
      expect(dataOf(body, { largeNumbers: 'bigint' })).toEqual({ ids: [asBigint] })
      expect(dataOf(body, { largeNumbers: 'round' })).toEqual({ ids: [Number(text)] })
    }
  })

  it('becomes a dead letter if it is nested more than 1,000 levels deep', () => {
    const nested = (levels: number) => `${'{"a":'.repeat(levels)}9007199254740993${'}'.repeat(levels)}`
    for (const body of waysOf(nested(998))) expect(structuredClone(read(body).content).ok).toBe(true)
    for (const body of waysOf(nested(1001))) expect(dataOf(body)).toMatch(/^dead: .* 1000 levels/)
  })

  it.each([
    ['is decoded to a string if data_base64 contains text/plain', 'text/plain', Buffer.from('Zoë'), 'Zoë'],
    [
      'is decoded with the declared charset if data_base64 contains ISO-8859-1 XML',
      'application/xml; charset="ISO-8859-1"',
      Buffer.from('<ë/>', 'latin1'),
      '<ë/>',
    ],
    [
      'is decoded to bytes if data_base64 contains application/protobuf',
      'application/protobuf',
      Buffer.from([0, 255]),
      new Uint8Array([0, 255]),
    ],
    ['is decoded to bytes if data_base64 has no content type', undefined, Buffer.from([1]), new Uint8Array([1])],
    [
      'becomes a dead letter if data_base64 contains malformed JSON',
      'application/json',
      Buffer.from('{'),
      'dead: data_base64 is not JSON',
    ],
    [
      'becomes a dead letter if data_base64 contains text that is not valid UTF-8',
      'text/plain',
      Buffer.from([255]),
      'dead: data_base64 is not text in the charset of its datacontenttype',
    ],
  ])('%s', (_, type, bytes, data) => {
    const body = binary(bytes, type)
    for (const way of [body, fromBus(body), fromTopic(body)]) expect(dataOf(way)).toEqual(data)
  })

  it('becomes a dead letter if data_base64 is not valid base64', () => {
    expect(dataOf(cloudEvent('null, "data_base64": "not base64!"'))).toBe('dead: data_base64 is not base64 text')
  })

  it('is forwarded to EventBridge verbatim, unless it is nested too deeply', async () => {
    const bridge = createFakeEventBridge({ buses: ['b'] })
    const publisher = createEventBridgePublisher({
      client: new EventBridgeClient(bridge.config),
      busName: 'b',
      detail: 'data',
    })
    const data = '{"id": 9007199254740993, "2": 1.50, "1": "\\"},"}'
    const deep = `{"a":${'['.repeat(20_000)}${']'.repeat(20_000)}}`
    const bodies = [BOM + cloudEvent(data), binary(Buffer.from(data), 'application/json'), cloudEvent(deep)]
    const outcomes = await publisher.publish(
      bodies.map((body) => ({ body, source: 's', type: 't', groupId: 'g', deduplicationId: 'd' })),
    )
    expect(outcomes.map(({ status }) => status)).toEqual(['accepted', 'accepted', 'refused'])
    expect(bridge.requests.at(-1)?.entries.slice(0, 2)).toMatchObject([{ Detail: data }, { Detail: data }])
  })
})

describe('reading an SQS message', () => {
  it('exposes the SQS, SNS, EventBridge and CloudEvents metadata in `envelope`', () => {
    const body = fromTopic(fromBus(cloudEvent('1, "dataschema": "urn:x"')))
    const eventBridge = { account: '42', resources: ['arn:x'] }
    expect(read(body).envelope).toMatchObject({
      sqs: { body },
      sns: attributes,
      eventBridge,
      cloudEvent: { dataschema: 'urn:x' },
    })
  })

  it('parses a `detail` that EventBridge Scheduler sent as a JSON string', () => {
    expect(dataOf(fromBus('"{}"', 'aws.scheduler'))).toEqual({})
  })

  it('uses the URL-decoded object key of an S3 notification as the event key', () => {
    const upload = (sequencer: string) => {
      const s3 = { bucket: { name: 'b' }, object: { key: 'scans/Zo%C3%AB+1%2B1.pdf', sequencer } }
      return read(JSON.stringify({ Records: [{ eventSource: 'aws:s3', eventName: 'ObjectCreated:Put', s3 }] }))
    }
    expect(upload('A').content).toMatchObject({ event: { type: 'ObjectCreated:Put', key: 'scans/Zoë 1+1.pdf' } })
    expect(new Set(['A', 'A', 'B'].map((sequencer) => upload(sequencer).id)).size).toBe(2)
    expect(read('{"Event":"s3:TestEvent","RequestId":"r"}').content).toMatchObject({ event: { type: 's3:TestEvent' } })
  })
})

describe('a custom decode function', () => {
  it('turns the message into a dead letter if the function throws', () => {
    expect(dataOf(fromTopic('<xml/>'), { decode: (text) => new URL(text) as never })).toMatch(
      /^dead: decode failed: TypeError/,
    )
  })

  it('overrides the built-in message formats only if `decodeFirst` is set', () => {
    for (const body of [cloudEvent('1'), fromBus('1'), fromTopic(cloudEvent('1'))]) {
      const decode = vi.fn(() => ({ id: '1', source: 's', type: 't', data: 'mine' }))
      expect([dataOf(body, { decode }), dataOf(body, { decode, decodeFirst: true })]).toEqual([1, 'mine'])
      expect(decode).toHaveBeenCalledOnce()
      expect(dataOf(body, { decode: () => undefined, decodeFirst: true })).toBe(1)
    }
    expect(() => checkReadingOptions({ decodeFirst: true })).toThrow('needs a decode function')
    expect(() => checkReadingOptions({ largeNumbers: 'number' as never })).toThrow('largeNumbers must be')
  })
})

describe("SNS's messages about the subscription", () => {
  const confirmation = (Type: string) =>
    JSON.stringify({
      Type,
      MessageId: 'n',
      TopicArn: 'arn:aws:sns:r:1:news',
      Token: 'the-token',
      SubscribeURL: 'https://sns.invalid/?Token=the-token',
      Message: 'You have chosen to subscribe',
    })
  const quoting = (body: string): never => {
    throw new Error(`unexpected ${body}`)
  }

  it.each([
    ['SubscriptionConfirmation', /subscription to an SNS topic is unconfirmed/],
    ['UnsubscribeConfirmation', /subscription to an SNS topic was deleted/],
  ])('explains %s, and quotes no token', (type, reason) => {
    const body = confirmation(type)
    for (const said of [dataOf(body), dataOf(fromPipe(body)), dataOf(body, { decode: quoting })]) {
      expect(said).toMatch(reason)
      expect(said).not.toContain('the-token')
    }
  })

  it('lets `decode` take such a message', () => {
    const decode = () => ({ source: 'sns', id: 'n', type: 'confirm', data: 1 })
    expect(dataOf(confirmation('SubscriptionConfirmation'), { decode })).toBe(1)
  })
})
