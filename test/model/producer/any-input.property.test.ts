import { gzipSync } from 'node:zlib'
import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { CloudEvent } from 'cloudevents'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { outgoingMessage } from '../../../src/destination/destinations.ts'
import { createEventBridgePublisher } from '../../../src/destination/publishers/event-bridge-publisher.ts'
import { createSqsPublisher } from '../../../src/destination/publishers/sqs-publisher.ts'
import { encodeBody } from '../../../src/event/codec.ts'
import { memberTexts } from '../../../src/event/read-json.ts'
import { isName } from '../../../src/event/validate.ts'
import { readContent } from '../../../src/message/formats.ts'
import { createOutbox } from '../../../src/outbox/create-outbox.ts'
import { parseRow } from '../../../src/table/read-row.ts'
import { rowKey, rowNames, workerShard, workerShards } from '../../../src/table/row.ts'
import { timerRowKey } from '../../../src/table/timer-row.ts'
import { createFakeDynamo } from '../../../src/testing/dynamodb/fake-dynamo.ts'
import { createFakeEventBridge } from '../../../src/testing/fake-event-bridge.ts'
import { createFakeSqs } from '../../../src/testing/sqs/fake-sqs.ts'
import { anyText, data, json } from '../../support/any-event.ts'
import { runs } from '../runs.ts'

const region = 'us-east-1'
const textOf = (units: readonly string[], maxLength: number) =>
  fc.string({ unit: fc.constantFrom(...units), minLength: 1, maxLength })
/**
 * A small alphabet of fragments that are special in row keys or URIs, so that generated names are likely to expose
 * collisions.
 */
const SEPARATORS = ['a', '/', '//', ' ', '#', '%', '%2F', ':', '?', '@', '[', 'https://']
const source = fc.oneof(textOf(SEPARATORS, 5), fc.string({ minLength: 1, maxLength: 256, size: 'max' }))
const name = fc
  .oneof(textOf([...SEPARATORS, '¦', 'é', 'e\u0301'], 3), fc.string({ unit: 'binary', maxLength: 128, size: 'max' }))
  .filter((text) => isName(text))

it('different event keys, groups or sources never collide on an outbox partition key', async () => {
  const owners = new Map<string, string>()
  await fc.assert(
    fc.property(source, name, (source, key) => {
      const forms = [
        { source, key },
        { source, group: key, sequence: 7 },
      ]
      expect(forms.map(rowKey).map(rowNames)).toEqual(forms)
      expect(workerShards(source)).toContain(workerShard(rowKey({ source, key })))
      for (const [n, { pk }] of [...forms.map(rowKey), timerRowKey({ source, timer: key })].entries()) {
        const owner = JSON.stringify([n, source, key])
        expect(owners.get(pk) ?? owner).toBe(owner)
        owners.set(pk, owner)
      }
    }),
    runs(2000),
  )
})

it('any source, key, group and JSON payload passes through SQS and EventBridge unchanged', async () => {
  const sqs = createFakeSqs()
  const queue = createSqsPublisher({ client: sqs.client, queueUrl: sqs.queueUrl })
  const bridge = createFakeEventBridge({ buses: ['b'] })
  const bus = createEventBridgePublisher({ client: new EventBridgeClient(bridge.config), busName: 'b', detail: 'data' })
  const large = fc.double({ min: 2 ** 53, max: 2 ** 62, noNaN: true })
  const events = fc.record({
    source,
    type: fc.constant('Größe geändert'),
    key: name,
    group: name,
    data: fc.record({ data, large }),
  })
  await fc.assert(
    fc.asyncProperty(events, async (event) => {
      const dynamo = createFakeDynamo()
      await createOutbox({ client: dynamo.client, tableName: 'outbox', region }).transact({ events: [event] })
      const reading = parseRow(
        dynamo
          .table('outbox')
          .items()
          .find(({ body }) => body) ?? {},
        new Set([region]),
      )
      if (reading.kind !== 'pending') expect.unreachable(reading.kind)
      const message = outgoingMessage(reading.row)
      expect(message.source).toBe(event.source)
      expect(new CloudEvent({ ...JSON.parse(message.body), data: {} }).validate()).toBe(true)
      expect(await queue.publish([message])).toEqual([{ status: 'accepted' }])
      const expected = { ok: true, event: expect.objectContaining(JSON.parse(JSON.stringify(event))) }
      expect(readContent(message.body)).toEqual(expected)
      // Skips payloads with very long numbers, because EventBridge rejects integers of more than 64 bits.
      fc.pre(!/\d{19}/.test(JSON.stringify(event.data.data)))
      expect(await bus.publish([message])).toEqual([{ status: 'accepted' }])
      expect(readContent(JSON.stringify(bridge.delivered.at(-1)))).toEqual(expected)
    }),
    runs(300),
  )
})

it('memberTexts returns the raw JSON text of each property of an object', async () => {
  await fc.assert(
    fc.property(fc.dictionary(anyText, json), fc.nat(2), (value, indent) => {
      const text = JSON.stringify(value, undefined, indent)
      expect([...memberTexts(text)].map(([key, member]) => [key, JSON.parse(member)])).toEqual(
        Object.entries(JSON.parse(text)),
      )
    }),
    runs(300),
  )
})

it('parsing a corrupted message body or outbox row never throws', async () => {
  const own = encodeBody({
    id: '1',
    source: '/s',
    type: 't',
    time: '',
    headers: {},
    dataText: '{"n":9007199254740993}',
  })
  const samples = [
    JSON.parse(own),
    { ...JSON.parse(own), data: null, data_base64: 'e30=' },
    { id: '1', source: 's', 'detail-type': 't', resources: [own], detail: {} },
    { Type: 'Notification', MessageId: '1', TopicArn: 'a:b', Message: own },
    { Records: [{ eventSource: 'aws:s3', eventName: 'n', s3: { bucket: { name: 'b' }, object: { key: '%C3%A9' } } }] },
    { eventSource: 'aws:sqs', body: own },
  ]
  const withOddMember = fc.tuple(fc.constantFrom(...samples), fc.nat(12), json).map(([sample, at, odd]) => {
    let n = 0
    return Buffer.from(JSON.stringify(sample, (_, value) => (n++ === at ? odd : value)))
  })
  const flips = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 2 })
  const client = new EventBridgeClient(createFakeEventBridge().config)
  const bus = createEventBridgePublisher({ client, busName: 'b', detail: 'data' })
  const row = { pk: { S: 'a' }, sk: { S: 'b' }, shard: { S: 'p#00' }, region: { S: region } }
  await fc.assert(
    fc.property(withOddMember, flips, (bytes, changes) => {
      const packed = gzipSync(bytes)
      for (const target of [bytes, packed]) for (const [at, byte] of changes) target[at % target.length] = byte
      const body = bytes.toString()
      const content = readContent(body)
      expect(content.ok ? content.event.id : content.reason).toBeTypeOf('string')
      expect(bus.sizeOf({ body, groupId: 'g', deduplicationId: 'd' })).toBeGreaterThan(0)
      expect(parseRow({ ...row, body: { B: packed } }, new Set([region])).kind).toMatch(/pending|malformed/)
    }),
    runs(2000),
  )
})
