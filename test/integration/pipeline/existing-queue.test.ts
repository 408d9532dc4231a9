import { randomBytes } from 'node:crypto'
import { ReceiveMessageCommand } from '@aws-sdk/client-sqs'
import { describe, expect, it } from 'vitest'
import { createOutbox } from '../../../src/index.ts'
import { listRows } from '../../../src/ops/index.ts'
import { createSqsPublisher, type OutgoingMessage } from '../../../src/relay/index.ts'
import { createFakeSqs, type SqsEvent, type SqsRecord, startLocalAws } from '../../../src/testing/index.ts'
import { silent } from '../../support/setups/pipeline.ts'

it("with body: 'data', a plain consumer gets a group's data in order, and an impossible body does not block it", async () => {
  await using aws = await startLocalAws()
  const queue = await aws.createQueue('orders')
  const to = createSqsPublisher({ client: aws.sqs, queueUrl: queue.url, body: 'data' })
  await aws.startRelay({ routes: [{ to }], logger: silent })
  const records: SqsRecord[] = []
  aws.startConsumer({ queue, consumer: async ({ Records }: SqsEvent) => void records.push(...Records) })
  const values = [
    { z: 1, a: { data: 'é😀' }, at: new Date(0) },
    [1, 'b'],
    0,
    false,
    null,
    { long: 'ab'.repeat(90_000) },
  ]
  const strings = ['<order id="1">\r\n\t😀</order>', '17', '{"b": 1}', '"', ' ']
  const impossible = ['', 'secret\u0000', 'secret\uFFFF', 'secret\uD83D']
  const event = { source: 'shop', type: 'order.placed', group: 'c-1', headers: { tenant: 'blue' } }
  const events = [...values, ...impossible, ...strings].map((data, n) => ({ ...event, key: `k${n}`, data }))
  const written = await createOutbox({ client: aws.dynamo, tableName: aws.outboxTable }).transact({ events })
  await aws.idle()

  expect(records.map(({ body }) => body)).toEqual([...values.map((value) => JSON.stringify(value)), ...strings])
  const id = written.events[0]?.id
  expect(records[0]?.attributes).toMatchObject({ MessageGroupId: 'shop/c-1', MessageDeduplicationId: id })
  const rest = JSON.parse(records[0]?.messageAttributes['outbox-event']?.stringValue ?? '')
  expect(rest).toMatchObject({ specversion: '1.0', id, source: 'shop', subject: 'k0', tenant: 'blue' })
  expect(rest).not.toHaveProperty('data')
  const { rows } = await listRows(
    { dynamo: aws.dynamo, sqs: aws.sqs, outboxTable: aws.outboxTable, consumers: [] },
    { state: 'dead' },
  )
  expect(rows).toHaveLength(impossible.length)
  expect(JSON.stringify(rows)).toContain('the data is an empty string')
  expect(rows.filter((row) => JSON.stringify(row).includes('a character that SQS forbids'))).toHaveLength(3)
  expect(JSON.stringify(rows)).not.toContain('secret')
})

describe("createSqsPublisher with body: 'data'", () => {
  const REST = '{"specversion":"1.0","id":"1","source":"s","type":"t"}'
  const eventWith = (members: string): string => `${REST.slice(0, -1)},${members}}`
  const encoded = (type: string, text: string): string =>
    eventWith(`"datacontenttype":"${type}","data_base64":"${btoa(text)}"`)

  async function publish(...bodies: readonly string[]) {
    const { client, queueUrl } = createFakeSqs()
    const publisher = createSqsPublisher({ client, queueUrl, body: 'data' })
    const messages = bodies.map((body, n): OutgoingMessage => ({ body, groupId: `g${n}`, deduplicationId: `d${n}` }))
    const statuses = (await publisher.publish(messages)).map(({ status }) => status)
    const { Messages = [] } = await client.send(
      new ReceiveMessageCommand({ QueueUrl: queueUrl, MaxNumberOfMessages: 10, MessageAttributeNames: ['All'] }),
    )
    return { statuses, Messages, sizes: messages.map(publisher.sizeOf) }
  }

  it.each([
    ['large numbers', eventWith('"data": {"n": 9007199254740993, "m": 1.0}'), '{"n": 9007199254740993, "m": 1.0}'],
    ['a byte order mark', `\uFEFF${eventWith('"data":[]')}`, '[]'],
    ['a character that only JSON can carry', eventWith('"data":["\uFFFF"]'), '["\\uffff"]'],
    ['no data', REST, 'null'],
    ['JSON in base64', encoded('application/json', '{"a": 1}'), '{"a": 1}'],
    ['text in base64', encoded('text/csv', '"a","b"'), '"a","b"'],
  ])("sends the data of another program's event with %s", async (_, stored, Body) => {
    expect((await publish(stored)).Messages).toMatchObject([{ Body }])
  })

  it.each(['plain text', '{"data":1}'])('sends the row %s unchanged, because it is not a CloudEvent', async (body) => {
    const { Messages } = await publish(body)
    expect(Messages.map(({ Body, MessageAttributes }) => [Body, MessageAttributes])).toEqual([[body, undefined]])
  })

  it('refuses binary and empty data, and sends the rest of the batch', async () => {
    const { statuses, Messages } = await publish(encoded('image/png', '\xff'), REST, eventWith('"data":""'))
    expect(statuses).toEqual(['refused', 'accepted', 'refused'])
    expect(Messages).toHaveLength(1)
  })

  it('counts the attribute toward the size, as SQS does', async () => {
    const text = randomBytes(2 ** 19)
      .toString('hex')
      .slice(`outbox-eventString${REST}`.length)
    const { statuses, sizes } = await publish(eventWith(`"data":"${text}"`), eventWith(`"data":"${text}x"`))
    expect(sizes).toEqual([2 ** 20, 2 ** 20 + 1])
    expect(statuses).toEqual(['accepted', 'refused'])
  })

  it('rejects another value', () => {
    const { client, queueUrl } = createFakeSqs()
    expect(() => createSqsPublisher({ client, queueUrl, body: 'raw' as never })).toThrow('must be "event" or "data"')
  })
})
