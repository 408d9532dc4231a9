import { ReceiveMessageCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { createSnsPublisher } from '../../../../src/destination/publishers/sns-publisher.ts'
import { createSqsPublisher } from '../../../../src/destination/publishers/sqs-publisher.ts'
import type { AttributeMapping } from '../../../../src/event/attribute-mapping.ts'
import { createFakeSqs } from '../../../../src/testing/sqs/fake-sqs.ts'
import { createFakeTopic } from '../../../support/services/fake-topic.ts'
import { upTo } from '../../../support/up-to.ts'
import { eventMessage, TIME } from './event-message.ts'

function openQueue(attributes: AttributeMapping | string, body: 'event' | 'data' = 'event') {
  const { client, queueUrl } = createFakeSqs()
  const input = { QueueUrl: queueUrl, MaxNumberOfMessages: 10, MessageAttributeNames: ['All'] }
  const arrived = async () => {
    const { Messages = [] } = await client.send(new ReceiveMessageCommand(input))
    return Messages.map(({ MessageAttributes = {} }) => MessageAttributes)
  }
  return { ...createSqsPublisher({ client, queueUrl, attributes, body }), arrived }
}

function openTopic(attributes: AttributeMapping | string) {
  const { client, topicArn, published, hidden } = createFakeTopic('news')
  const arrived = async () => {
    expect(hidden).toEqual([])
    return published.map(({ MessageAttributes = {} }) => MessageAttributes)
  }
  return { ...createSnsPublisher({ client, topicArn, attributes }), arrived }
}

const text = (StringValue: string) => ({ DataType: 'String', StringValue })
const many = (count: number) => Object.fromEntries(upTo(count).map((n) => [`a${n}`, 'id']))

describe.each([
  ['SQS', openQueue, 8],
  ['SNS', openTopic, 10],
] as const)('message attributes on %s', (_, open, most) => {
  it.each([
    ['id', 'e1'],
    ['source', 'shop'],
    ['type', 'order.placed'],
    ['key', 'k'],
    ['group', 'g1'],
    ['time', TIME],
    ['headers.tenant', 'blue'],
    ['data.items.0.sku', 'thé'],
    ['data.items.0.count', '5'],
  ])('are Strings by default, with the value of %s', async (field, value) => {
    const { publish, arrived, sizeOf } = open(JSON.stringify({ a: field }))
    const message = eventMessage({ items: [{ sku: 'thé', count: 5 }] }, { tenant: 'blue' })
    await publish([message])
    expect(await arrived()).toEqual([{ a: text(value) }])
    expect(sizeOf(message)).toBe(Buffer.byteLength(`${message.body}aString${value}`))
  })

  it.each([
    ['String', false, 'false'],
    ['String', 0, '0'],
    ['Number', 0, '0'],
    ['Number', -1.5, '-1.5'],
    ['Number', '9'.repeat(38), '9'.repeat(38)],
    ['String.Array', ['a', 1, true, null], '["a",1,true,null]'],
    ['String.Array', '["a", "b"]', '["a", "b"]'],
    ['String.Array', [], '[]'],
  ] as const)('of type %s take %j', async (dataType, value, StringValue) => {
    const { publish, arrived } = open({ a: { field: 'data.value', dataType } })
    await publish([eventMessage({ value })])
    expect(await arrived()).toEqual([{ a: { DataType: dataType, StringValue } }])
  })

  it('keep the digits of an integer that JavaScript would round', async () => {
    const { publish, arrived } = open({ a: 'data.ids.0', b: { field: 'data.ids', dataType: 'String.Array' } })
    const message = eventMessage({ ids: [7] })
    await publish([{ ...message, body: message.body.replace('[7]', '[9007199254740993]') }])
    expect(await arrived()).toMatchObject([{ a: text('9007199254740993'), b: { StringValue: '[9007199254740993]' } }])
  })

  it.each(['data.typo', 'data.none', 'data.none.id', 'data.empty', 'data.constructor', 'headers.tenant'])(
    'make a dead letter if %s has no value, unless they are optional',
    async (field) => {
      const message = eventMessage({ none: null, empty: '' })
      const required = open({ a: field })
      const reason = expect.stringContaining(`message attribute a: ${field} is missing`)
      expect(await required.publish([message])).toEqual([{ status: 'refused', reason }])
      expect(await required.arrived()).toEqual([])
      const optional = open({ a: { field, optional: true } })
      await optional.publish([message])
      expect(await optional.arrived()).toEqual([{}])
    },
  )

  it.each([
    ['String', [{ secret: 1 }, ['secret'], 'secret\u0000', 'secret\uD800', 'secret\uFFFF']],
    ['Number', ['secret', '.5', '5.', '+5', '05', ' 5', '0x10', '1e127', '1e-129', '9'.repeat(39), true, [5]]],
    ['String.Array', ['secret', '[secret]', '"secret"', '\uFEFF[]', 5, [['secret']], [{ secret: 1 }]]],
  ] as const)('of type %s refuse a bad value without quoting it, and send the others', async (dataType, values) => {
    for (const value of values) {
      const { publish, arrived } = open({ a: { field: 'data.value', dataType, optional: true } })
      const reason = expect.stringMatching(/^message attribute a: data.value (?!.*secret)/)
      const outcomes = await publish([eventMessage({ value }), eventMessage({}, {}, 2)])
      expect(outcomes).toEqual([{ status: 'refused', reason }, { status: 'accepted' }])
      expect(await arrived()).toEqual([{}])
    }
  })

  it('find only the source and the type of a row that is not a CloudEvent', async () => {
    const { publish, arrived } = open({ a: 'type', b: { field: 'id', optional: true } })
    await publish([{ ...eventMessage({}), body: '{"id":"1"}' }])
    expect(await arrived()).toEqual([{ a: text('order.placed') }])
  })

  it('are checked when the publisher is created', () => {
    for (const name of ['', 'a b', '.a', 'a.', 'a..b', 'AWS.a', 'amazon.a', 'é', 'a'.repeat(257)])
      expect(() => open({ [name]: 'id' })).toThrow('must have a name of')
    for (const name of ['outbox', 'outbox-event']) expect(() => open({ [name]: 'id' })).toThrow('is reserved')
    for (const a of ['tenant', 'data', 'data.', 'data..a', 'data.items[0]', 'headers', 'type.name'])
      expect(() => open({ a })).toThrow('attributes.a must name a field')
    for (const a of ['headers.tenantId', 'headers.a.b', 'headers.subject'])
      expect(() => open({ a })).toThrow('which no event can have')
    for (const json of ['{', '["id"]', 'null']) expect(() => open(json)).toThrow('attributes must be an object')
    expect(() => open('{"a":{"field":"id","dataType":"Binary"}}')).toThrow('attributes.a.dataType must be')
    expect(() => open('{"a":{"field":"id","optional":"no"}}')).toThrow('attributes.a.optional must be')
    expect(() => open('{"a":{"StringValue":"x"}}')).toThrow('"StringValue" is not an option')
    expect(() => open(many(most + 1))).toThrow(`at most ${most} entries`)
    expect(() => open(many(most))).not.toThrow()
  })
})

it('an emoji in an attribute is sent to SQS, but not to SNS', async () => {
  const messages = [eventMessage({ mood: '😀' })]
  expect(await openQueue({ a: 'data.mood' }).publish(messages)).toEqual([{ status: 'accepted' }])
  const reason = expect.stringContaining('such as an emoji')
  expect(await openTopic({ a: 'data.mood' }).publish(messages)).toEqual([{ status: 'refused', reason }])
})

it('eight attributes leave room for those of this package on SQS', async () => {
  const { publish, arrived } = openQueue(many(8), 'data')
  await publish([{ ...eventMessage({}), rerun: '{"round":1}' }])
  const [attributes = {}] = await arrived()
  expect(Object.keys(attributes).sort()).toEqual([...Object.keys(many(8)), 'outbox', 'outbox-event'])
})
