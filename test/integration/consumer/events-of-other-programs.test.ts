import { describe, expect, it, vi } from 'vitest'
import { type ConsumerOptions, createLedger, type Decode, on } from '../../../src/consumer/index.ts'
import { readMessage } from '../../../src/consumer/message.ts'
import { readBody } from '../../../src/event/codec.ts'
import type { Event, NewEvent } from '../../../src/event/event.ts'
import { createOutbox } from '../../../src/index.ts'
import { bodyOf } from '../../../src/table/read-row.ts'
import { createFakeDynamo, sqsRecord } from '../../../src/testing/index.ts'
import { createConsumerKit, START } from '../../support/setups/consumer-kit.ts'
import { openWiredWorkers } from '../../support/setups/wired-workers.ts'

const cloudEvent = (more: object = {}, data = '{}') =>
  `${JSON.stringify({ specversion: '1.0', id: 'e-1', source: 'scale', type: 'weighed', ...more }).slice(0, -1)},"data":${data}}`
const fromSns = (Message: string) =>
  JSON.stringify({
    Type: 'Notification',
    MessageId: 'n-1',
    TopicArn: 'arn:aws:sns:eu-west-1:123456789012:weighed',
    Timestamp: '2026-01-02T03:04:05.000Z',
    Message,
  })

async function handle(bodies: readonly string[], consumer: Partial<ConsumerOptions> = {}) {
  const events: Event[] = []
  const kit = createConsumerKit({ handlers: [on('weighed', 'add', (event) => events.push(event))], consumer })
  for (const [n, MessageBody] of bodies.entries()) {
    kit.sqs.queue.accept({ MessageBody, MessageGroupId: 'a', MessageDeduplicationId: String(n) })
    // A new consumer each time, as if the Lambda handler created it.
    await kit.invoke(10, kit.consumerWith({}))
  }
  return { events, lines: kit.lines, reasons: kit.deadLetters().map(({ rerun }) => rerun?.reason) }
}

describe("a JSON number that exceeds JavaScript's precision", () => {
  const DIGITS = '0.6666666666666666666666666667'
  const DATA = `{"kg":${DIGITS}}`
  const WARNING = { level: 'warn', message: expect.stringContaining('largeNumbers'), fields: { type: 'weighed' } }

  it.each([
    ['a CloudEvent', cloudEvent({}, DATA)],
    ['an SNS notification', fromSns(DATA)],
    ['an EventBridge event', `{"id":"1","source":"scale","detail-type":"weighed","detail":${DATA}}`],
    [
      'the `data_base64` field of a CloudEvent',
      cloudEvent({ data_base64: btoa(DATA), datacontenttype: 'application/json' }, 'null'),
    ],
  ])('in %s reaches the handler as a string, with a single warning', async (_, body) => {
    const { events, lines } = await handle([body, cloudEvent({ id: 'e-2' }, '9007199254740993')])
    expect(events.map(({ data }) => data)).toEqual([{ kg: DIGITS }, '9007199254740993'])
    expect(lines).toMatchObject([WARNING])
    expect(JSON.stringify(lines)).not.toMatch(/666|9007/)
  })

  it.each(['string', 'bigint', 'round'] as const)(
    'causes no warning when `largeNumbers` is set to %s',
    async (largeNumbers) => {
      expect(await handle([cloudEvent({}, DATA)], { largeNumbers })).toMatchObject({ events: [{}], lines: [] })
    },
  )

  it('causes no warning when parsed by a custom `decode`', async () => {
    const decode: Decode = (text) => ({ id: '1', source: 's', type: 'weighed', data: JSON.parse(text) })
    const { events, lines } = await handle([DATA, cloudEvent({}, '0.30000000000000004')], { decode })
    expect(events.map(({ data }) => data)).toEqual([{ kg: 2 / 3 }, 0.30000000000000004])
    expect(lines).toEqual([])
  })

  it("is passed to a worker's handler as a string, with a warning", async () => {
    const kit = openWiredWorkers()
    await kit.write({ key: 'a' }, { key: 'b' })
    const written = new Date(kit.clock.now()).toISOString()
    for (const row of kit.rows.items()) kit.rows.put({ ...row, body: { S: cloudEvent({ id: row['id']?.S }, DATA) } })
    await kit.clock.advance(1000)
    const events: Event[] = []
    const logger = { info: vi.fn(), warn: vi.fn(), error: vi.fn() }
    const worker = kit.start([on('weighed', 'add', (event) => events.push(event))], { logger })
    await kit.until(() => events.length === 2)
    await worker.stop()
    expect(events[0]).toMatchObject({ data: { kg: DIGITS }, time: written })
    expect(logger.warn.mock.calls).toMatchObject([[WARNING.message, WARNING.fields]])
  })
})

describe('with a custom `decode` function', () => {
  const parse: Decode = (text) => ({ source: 's', type: 'weighed', data: {}, ...JSON.parse(text) })

  it.each([false, true])(
    'a plain-text SNS notification is handled with `decodeFirst: %s`, although `decode` expects JSON',
    async (decodeFirst) => {
      const { events } = await handle([fromSns('two kilos')], { decode: parse, decodeFirst })
      expect(events).toMatchObject([{ id: 'n-1', type: 'weighed', data: 'two kilos' }])
    },
  )

  it.each<[string, string, Decode]>([
    ['an error other than SyntaxError', fromSns('two kilos'), () => BigInt(0.5) as never],
    [
      'a SyntaxError on an SNS message that is valid JSON',
      fromSns('{"inner":"{"}'),
      (text) => JSON.parse(JSON.parse(text).inner),
    ],
    ['a SyntaxError on plain text that did not come from SNS', 'two kilos', parse],
  ])('a message is dead-lettered if `decode` throws %s', async (_, body, decode) => {
    expect(await handle([body], { decode })).toMatchObject({
      events: [],
      reasons: [expect.stringMatching(/^decode failed/)],
    })
  })

  it('the ids 17 and "17" are deduplicated as one event', async () => {
    const { events } = await handle(['{"id":17}', '{"id":"17"}', '{"id":0}'], { decode: parse })
    expect(events.map(({ id }) => id)).toEqual(['17', '0'])
  })

  it.each([
    [
      'a numeric id that JavaScript has rounded',
      '{"id":9007199254740993}',
      /an id that is a fraction, or a number that JavaScript has rounded; return its digits/,
    ],
    ['a fraction as the id', '{"id":1.5}', /an id that is a fraction/],
    ['an object as the id', '{"id":{}}', /an object as id; return text/],
    ['a number as the source', '{"id":"1","source":7}', /a number as source; return text/],
    ['a boolean as the type', '{"id":"1","type":true}', /a boolean as type/],
    ['no id', '{}', /^decode returned no id, source or type$/],
  ])('a message is dead-lettered if `decode` returns %s', async (_, body, reason) => {
    expect((await handle([body], { decode: parse })).reasons).toEqual([expect.stringMatching(reason)])
  })

  it('a message is dead-lettered if `decode` is async', async () => {
    const decode = (async (text: string) => JSON.parse(text)) as never
    expect((await handle(['{'], { decode })).reasons).toEqual(['decode returned a promise; it must not be async'])
  })
})

describe('the time of an event', () => {
  const SENT = new Date(START).toISOString()
  const onBus = `{"id":"1","source":"s","detail-type":"t","time":"2026-03-04T05:06:07Z","detail":${cloudEvent()}}`
  const decode: Decode = (text) => ({ id: '1', source: 's', type: 't', data: {}, time: JSON.parse(text).at })

  it.each([
    ["is the SQS message's send time if the event has no `time` field", cloudEvent(), SENT],
    ["is the SQS message's send time if the `time` field is null", cloudEvent({ time: null }), SENT],
    ["is the SQS message's send time if the `time` field is empty", cloudEvent({ time: '' }), SENT],
    [
      'is taken from the SNS envelope if the event has no `time` field',
      fromSns(cloudEvent()),
      '2026-01-02T03:04:05.000Z',
    ],
    ['is taken from the EventBridge envelope if the event has no `time` field', onBus, '2026-03-04T05:06:07.000Z'],
    ["is the SQS message's send time if a custom `decode` returns no time", '{}', SENT],
    [
      'is converted to an RFC 3339 string if a custom `decode` returns epoch milliseconds',
      '{"at":1700000000000}',
      '2023-11-14T22:13:20.000Z',
    ],
    [
      'is kept unchanged if the `time` field is an RFC 3339 string',
      cloudEvent({ time: '2026-05-06T07:08:09+02:00' }),
      '2026-05-06T07:08:09+02:00',
    ],
  ])('%s', (_, body, time) => {
    expect(readMessage(sqsRecord({ body, sentAt: START }), decode).content).toMatchObject({ event: { time } })
  })
})

describe('the headers of a follow-up event', () => {
  const TRACE = `00-${'a'.repeat(32)}-${'1'.repeat(16)}-01`
  const LONG = 'abcdefghijklmnopqrstuvwxyz'

  async function follow(sent: object, more: (event: Event) => Partial<NewEvent>, current?: string) {
    const dynamo = createFakeDynamo()
    const { client } = dynamo
    const next = on('weighed', 'next', async (event, { commit }) => {
      const data = { n: 1 }
      const committing = commit([], { events: [{ source: 'shop', type: 'next', data, ...more(event) }] })
      data.n = 2
      await committing
    })
    const { lines, reasons } = await handle([cloudEvent(sent)], {
      handlers: [{ ...next, maxAttempts: 1 }],
      ledger: createLedger({ client, tableName: dynamo.ledgerTable }),
      outbox: createOutbox({ client, tableName: dynamo.outboxTable, traceparent: () => current }),
    })
    const content = readBody(bodyOf(dynamo.table(dynamo.outboxTable).items()[0]?.['body']) ?? '')
    if (content.ok) expect(content.event.data).toEqual({ n: 1 })
    const { causationid, correlationid, causationdepth, ...headers } = content.ok ? content.event.headers : {}
    return { headers, lines, reasons }
  }
  const copy = ({ headers }: Event) => ({ headers })

  it('names over the length limit are kept if copied from the incoming event', async () => {
    const sent = { [LONG]: 'a', tenant: 'blue' }
    expect(await follow(sent, copy)).toEqual({ headers: sent, lines: [], reasons: [] })
    expect((await follow(sent, () => ({}))).headers).toEqual({})
  })

  it('the warning about dropped headers redacts names that contain a phone number or email address', async () => {
    const { lines } = await follow({ 'seen-15555550123': 'a', 'ann@example.com': 'a' }, copy)
    expect(lines).toMatchObject([{ fields: { headers: ['…', '…'] } }])
  })

  it('copied headers that are reserved or invalid in CloudEvents are dropped with a warning', async () => {
    const sent = { 'X-Request-Id': 'secret', note: 'a\nb', partitionkey: 'secret', sequence: '7', tenant: 'blue' }
    const { headers, lines, reasons } = await follow(sent, copy)
    expect(headers).toEqual({ tenant: 'blue' })
    expect(reasons).toEqual([])
    expect(lines).toMatchObject([
      { level: 'warn', fields: { headers: ['X-Request-Id', 'note', 'partitionkey', 'sequence'] } },
    ])
    expect(JSON.stringify(lines)).not.toContain('secret')
  })

  it('the warning about dropped headers redacts a name that is an email address', async () => {
    const { lines } = await follow({ 'ann@example.com': 'a' }, copy)
    expect(lines).toMatchObject([{ fields: { headers: ['…'] } }])
  })

  it('an invalid header set by the handler itself fails the commit', async () => {
    const { reasons } = await follow({ [LONG]: 'a' }, () => ({ headers: { [LONG]: 'b' } }))
    expect(reasons).toEqual([expect.stringContaining('1–20 lower-case letters')])
  })

  const [SAME, OTHER] = [TRACE.replaceAll('1111', '2222'), TRACE.replaceAll('a', 'b')]
  const sent = { traceparent: TRACE, tracestate: 'vendor=1' }
  it.each([
    ['that of the incoming event by default', {}, undefined, sent],
    [
      "the handler's span plus the incoming `tracestate` if the span continues the incoming trace",
      {},
      SAME,
      { ...sent, traceparent: SAME },
    ],
    ["only the handler's span if the span is not part of the incoming trace", {}, OTHER, { traceparent: OTHER }],
    [
      'the `traceparent` header that the handler sets, if there is one',
      { headers: { traceparent: OTHER } },
      SAME,
      { traceparent: OTHER },
    ],
  ])('the trace context is %s', async (_, more, current, headers) => {
    expect((await follow(sent, () => more, current)).headers).toEqual(headers)
  })

  it.each([
    ['is malformed', 'nonsense'],
    ['ends in a newline', `${TRACE}\n`],
  ])('an incoming `traceparent` that %s is not propagated', async (_, traceparent) => {
    expect(await follow({ ...sent, traceparent }, () => ({}))).toEqual({ headers: {}, lines: [], reasons: [] })
  })
})
