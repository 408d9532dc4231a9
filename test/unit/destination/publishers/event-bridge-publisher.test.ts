import { EventBridgeClient } from '@aws-sdk/client-eventbridge'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { readMessage } from '../../../../src/consumer/message.ts'
import type { OutgoingMessage } from '../../../../src/destination/destinations.ts'
import {
  createEventBridgePublisher,
  type EventBridgePublisherOptions,
} from '../../../../src/destination/publishers/event-bridge-publisher.ts'
import { createManualClock } from '../../../../src/testing/clocks.ts'
import type { ServiceFault } from '../../../../src/testing/fake-client.ts'
import { createFakeEventBridge, type FakeEventBridgeOptions } from '../../../../src/testing/fake-event-bridge.ts'
import { sqsRecord } from '../../../../src/testing/lambda-events.ts'
import { proves } from '../../../support/project/cases.ts'

const message = (n: number, more: Partial<OutgoingMessage> = {}): OutgoingMessage => ({
  deduplicationId: `d${n}`,
  groupId: `g${n}`,
  body: `{"n":${n}}`,
  source: 'shop',
  type: 'order.placed',
  ...more,
})

function given(options: FakeEventBridgeOptions = {}, more: Partial<EventBridgePublisherOptions> = {}) {
  const bridge = createFakeEventBridge({ buses: ['orders'], ...options })
  const clock = createManualClock()
  const publisher = createEventBridgePublisher({
    client: new EventBridgeClient(bridge.config),
    busName: 'orders',
    clock,
    ...more,
  })
  const actions = () => bridge.requests.map(({ action }) => action)
  return { bridge, clock, publisher, actions }
}

describe('createEventBridgePublisher', () => {
  it('sends the source, the type and the unchanged body', async () => {
    const { bridge, publisher } = given()
    expect(await publisher.publish([message(1), message(2, { body: '{"é":  1.50}' })])).toEqual([
      { status: 'accepted' },
      { status: 'accepted' },
    ])
    expect(bridge.requests[1]?.entries).toEqual([
      { EventBusName: 'orders', Source: 'shop', DetailType: 'order.placed', Detail: '{"n":1}' },
      { EventBusName: 'orders', Source: 'shop', DetailType: 'order.placed', Detail: '{"é":  1.50}' },
    ])
  })

  it('checks the bus again after a check has got no answer for five seconds', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    onTestFinished(() => void vi.useRealTimers())
    const client = new EventBridgeClient(createFakeEventBridge({ buses: ['orders'] }).config)
    vi.spyOn(client, 'send').mockImplementationOnce(() => new Promise(() => {}))
    const { publish } = createEventBridgePublisher({ client, busName: 'orders' })

    const first = publish([message(1)])
    vi.advanceTimersByTime(5250)
    expect(await first).toEqual([{ status: 'failed', reason: 'event bus orders could not be checked: TimeoutError' }])
    expect(await publish([message(1)])).toEqual([{ status: 'accepted' }])
  })

  it('accepts a bus ARN as `busName`', async () => {
    const { config, buses, delivered, requests } = createFakeEventBridge({ buses: ['orders'] })
    const client = new EventBridgeClient(config)
    const busName = 'arn:aws:events:eu-west-1:123456789012:event-bus/orders'
    const publisher = createEventBridgePublisher({ client, busName })
    expect(publisher).toMatchObject({ name: 'orders', maxEntries: 10, maxBytes: 1_048_575 })
    expect(createEventBridgePublisher({ client, busName, name: 'audit' }).name).toBe('audit')
    await publisher.publish([message(1)])
    expect(requests.at(-1)?.entries[0]?.EventBusName).toBe(busName)
    expect(buses.size).toEqual(1)
    expect(delivered.length).toEqual(1)
  })

  it('rejects invalid options', () => {
    const { config } = createFakeEventBridge()
    const client = new EventBridgeClient(config)
    expect(() => createEventBridgePublisher({ client, busName: 'b', rule: 'r' } as never)).toThrow('"rule"')
    expect(() => createEventBridgePublisher({ client, busName: '' })).toThrow('busName must be')
    const sqs = { send: async () => {}, config: { serviceId: 'SQS' } } as never
    expect(() => createEventBridgePublisher({ client: sqs, busName: 'b' })).toThrow('must be a client of EventBridge')
    expect(() => createEventBridgePublisher({ client, busName: 'b', name: 'n'.repeat(65) })).toThrow('1 to 64')
  })
})

describe('the EventBridge publisher with `detail: "data"`', () => {
  const event = {
    specversion: '1.0',
    id: 'e-1',
    source: 'shop',
    type: 'order.placed',
    subject: 'o-1',
    time: '2026-01-01T00:00:00.000Z',
    tenant: 'é',
  }
  const bodyOf = (data: unknown, more = {}) => JSON.stringify({ ...event, ...more, data })

  it("sends the payload in Detail and the event's metadata in Resources", async () => {
    const { bridge, publisher } = given({}, { detail: 'data' })
    const body = bodyOf({ total: 1.5, odd: '\uFFFE' })
    expect(await publisher.publish([message(1, { body })])).toEqual([{ status: 'accepted' }])
    const [entry] = bridge.requests[1]?.entries ?? []
    expect(entry).toMatchObject({ Detail: '{"total":1.5,"odd":"\\ufffe"}', Resources: [JSON.stringify(event)] })
    const texts = [entry?.Source, entry?.DetailType, entry?.Detail, ...(entry?.Resources ?? [])]
    expect(publisher.sizeOf(message(1, { body }))).toBe(Buffer.byteLength(texts.join('')))
    const [wrapped, direct] = [JSON.stringify(bridge.delivered[0]), body].map((text) =>
      readMessage(sqsRecord({ body: text })),
    )
    expect(wrapped?.content).toEqual(direct?.content)
  })

  it('sends a non-CloudEvents body unchanged as the Detail', async () => {
    const { bridge, publisher } = given({}, { detail: 'data' })
    expect(await publisher.publish([message(1)])).toEqual([{ status: 'accepted' }])
    expect(bridge.delivered).toMatchObject([{ detail: { n: 1 }, resources: [] }])
  })

  it('rejects a non-object payload or oversized headers', proves('refused-for-content'), async () => {
    const { publisher } = given({}, { detail: 'data' })
    const bodies = [bodyOf('text'), bodyOf({}, { tenant: 'x'.repeat(2048) }), bodyOf({})]
    expect(await publisher.publish(bodies.map((body, n) => message(n, { body })))).toEqual([
      { status: 'refused', reason: expect.stringContaining('must be a JSON object') },
      { status: 'refused', reason: expect.stringContaining('use shorter headers') },
      { status: 'accepted' },
    ])
  })
})

describe('publishing an outbox row written by another program', () => {
  const foreign = (body: string, more: Partial<OutgoingMessage> = {}): OutgoingMessage => ({
    deduplicationId: 'd',
    groupId: 'g',
    body,
    ...more,
  })

  it('reads a missing source or type from the CloudEvents body', async () => {
    const { bridge, publisher } = given()
    const body = JSON.stringify({ specversion: '1.0', id: '1', source: 'https://crm/x', type: 'lead', data: {} })
    expect(
      await publisher.publish([foreign(body), foreign(body, { type: 'own' }), foreign(body, { type: '' })]),
    ).toEqual(Array(3).fill({ status: 'accepted' }))
    expect(bridge.delivered).toMatchObject([
      { source: 'https://crm/x', 'detail-type': 'lead' },
      { source: 'https://crm/x', 'detail-type': 'own' },
      { source: 'https://crm/x', 'detail-type': 'lead' },
    ])
    expect(publisher.sizeOf(foreign(body))).toBe(body.length + 'https://crm/x'.length + 'lead'.length)
  })

  it(
    'rejects a row that has no source or type, but sends the rest of the batch',
    proves('refused-for-content'),
    async () => {
      const { bridge, publisher } = given()
      const outcomes = await publisher.publish([message(1), foreign('{}'), foreign('text'), message(2)])
      expect(outcomes.map(({ status }) => status)).toEqual(['accepted', 'refused', 'refused', 'accepted'])
      expect(bridge.delivered.map(({ detail }) => detail)).toEqual([{ n: 1 }, { n: 2 }])
      expect(await publisher.publish([foreign('{}'), message(1, { type: '', body: '{}' })])).toEqual(
        Array(2).fill({
          status: 'refused',
          reason: expect.stringContaining('needs a source and a type'),
        }),
      )
    },
  )
})

describe('PutEvents error handling', () => {
  it(
    'reports a retryable failure for a response entry without an EventId',
    proves('entry-refused-in-200'),
    async () => {
      const { publisher } = given({
        refuseEntry: ({ Detail }) => (Detail === '{"n":2}' ? { code: 'ThrottlingException' } : undefined),
      })
      const outcomes = await publisher.publish([message(1), message(2), message(3)])
      expect(outcomes).toEqual([
        { status: 'accepted' },
        { status: 'failed', reason: 'ThrottlingException' },
        { status: 'accepted' },
      ])
      const cut = createEventBridgePublisher({
        client: { send: async () => ({ FailedEntryCount: 0, Entries: [{ EventId: 'a' }, {}] }) } as never,
        busName: 'orders',
      })
      const three = await cut.publish([message(1), message(2), message(3)])
      expect(three.map(({ status }) => status)).toEqual(['accepted', 'failed', 'failed'])
    },
  )

  it.each<[string, string, string, string]>([
    ['MalformedDetail error as permanent', 'MalformedDetail', 'Detail is malformed.', 'refused'],
    ['MalformedDetail error without a message as permanent', 'MalformedDetail', '', 'refused'],
    [
      'InvalidArgument error about DetailType as permanent',
      'InvalidArgument',
      'Parameter DetailType is not valid. Reason: too long.',
      'refused',
    ],
    ['InvalidArgument error about Source as permanent', 'InvalidArgument', 'Parameter Source is not valid.', 'refused'],
    [
      'InvalidArgument error about EventBusName as retryable',
      'InvalidArgument',
      'Parameter EventBusName is not valid.',
      'failed',
    ],
    ['InvalidArgument error without a message as retryable', 'InvalidArgument', '', 'failed'],
    ['AccessDeniedException as retryable', 'AccessDeniedException', 'no', 'failed'],
    ['NotAuthorizedForSourceException as retryable', 'NotAuthorizedForSourceException', 'no', 'failed'],
    ['NotAuthorizedForDetailTypeException as retryable', 'NotAuthorizedForDetailTypeException', 'no', 'failed'],
    ['InvalidAccountIdException as retryable', 'InvalidAccountIdException', 'no', 'failed'],
    ['RedactionFailure as retryable', 'RedactionFailure', 'no', 'failed'],
    ['InternalFailure as retryable', 'InternalFailure', 'again', 'failed'],
    ['ThrottlingException as retryable', 'ThrottlingException', 'slow', 'failed'],
    ['unknown error code as retryable', 'SomethingNew', 'Parameter Detail', 'failed'],
  ])("treats an entry's %s", proves('outage-of-permission'), async (_, code, text, status) => {
    const { publisher } = given({ refuseEntry: () => ({ code, message: text }) })
    expect(await publisher.publish([message(1)])).toMatchObject([{ status }])
  })

  it.each<[string, string]>([
    ['is not JSON', 'text'],
    ['is not a JSON object', '[1]'],
    ['contains an integer beyond 64 bits', '{"n":9223372036854775808}'],
    ['is nested over 1,000 levels deep', `{"n":${'['.repeat(1000)}${']'.repeat(1000)}}`],
  ])('permanently rejects a body that %s', proves('refused-for-content'), async (_, body) => {
    const { publisher } = given()
    expect(await publisher.publish([message(1, { body }), message(2)])).toEqual([
      { status: 'refused', reason: expect.stringMatching(/^MalformedDetail: the detail must be a JSON object/) },
      { status: 'accepted' },
    ])
  })

  it('reports a retryable failure for a reserved aws.* source', async () => {
    const { publisher } = given()
    expect(await publisher.publish([message(1, { source: 'aws.shop' })])).toEqual([
      { status: 'failed', reason: 'NotAuthorizedForSourceException' },
    ])
  })

  it.each<[string, ServiceFault, string]>([
    ['InternalException', { code: 'InternalException', status: 500 }, 'InternalException'],
    ['AccessDeniedException', { code: 'AccessDeniedException' }, 'AccessDeniedException'],
    ['ThrottlingException', { code: 'ThrottlingException' }, 'ThrottlingException'],
    [
      'a ValidationException about the bus name',
      { code: 'ValidationException', message: "Value 'x' at 'entries.1.member.eventBusName'" },
      'ValidationException',
    ],
  ])(
    'reports a retryable failure for all entries if the request fails with %s',
    proves('outage-of-permission'),
    async (_, fault, reason) => {
      const { publisher } = given({ failRequest: (action) => (action === 'PutEvents' ? fault : undefined) })
      const outcomes = await publisher.publish([message(1), message(2)])
      expect(outcomes).toEqual(Array(2).fill({ status: 'failed', reason }))
    },
  )

  it(
    'rejects only the oversized entry of a request that is too large',
    proves('refused-for-content', 'request-limits'),
    async () => {
      const { bridge, publisher, actions } = given()
      const huge = message(2, { body: `{"t":"${'x'.repeat(1_048_576)}"}` })
      const outcomes = await publisher.publish([message(1), huge, message(3)])
      expect(outcomes.map(({ status }) => status)).toEqual(['accepted', 'refused', 'accepted'])
      expect(actions()).toEqual(['DescribeEventBus', ...Array(4).fill('PutEvents')])
      expect(bridge.delivered).toHaveLength(2)
    },
  )

  it.each<[string, ServiceFault, string]>([
    [
      "a request's ValidationException",
      {
        code: 'ValidationException',
        message:
          "1 validation error detected: Value 'secret' at 'entries.1.member.source' failed to satisfy constraint",
      },
      'ValidationException: entries.1.member.source',
    ],
    [
      "an entry's InvalidArgument error",
      { code: 'InvalidArgument', message: "Parameter Source is not valid. Reason: 'secret' is too long." },
      'InvalidArgument: Parameter Source',
    ],
  ])("reports the invalid field's name, but not its value, from %s", async (_, fault, reason) => {
    const failRequest = (action: string) => (action === 'PutEvents' ? fault : undefined)
    const { publisher } = given(fault.code === 'InvalidArgument' ? { refuseEntry: () => fault } : { failRequest })
    expect(await publisher.publish([message(1)])).toEqual([{ status: 'refused', reason }])
  })

  it('permanently rejects a single entry that gets HTTP 413', async () => {
    const { publisher } = given({
      failRequest: (action) => (action === 'PutEvents' ? { code: 'Unknown', status: 413 } : undefined),
    })
    expect(await publisher.publish([message(1)])).toMatchObject([{ status: 'refused' }])
  })

  it('reports a retryable failure for an aborted request', async () => {
    const { publisher } = given()
    expect(await publisher.publish([message(1)], AbortSignal.abort())).toMatchObject([{ status: 'failed' }])
  })
})

describe("the relay's check that the event bus exists", () => {
  it(
    'prevents sending to a missing bus, where events would be silently dropped',
    proves('outage-of-permission'),
    async () => {
      const { bridge, publisher, actions } = given()
      bridge.buses.clear()
      expect(await publisher.publish([message(1), message(2)])).toEqual(
        Array(2).fill({ status: 'failed', reason: 'event bus orders could not be checked: ResourceNotFoundException' }),
      )
      expect(actions()).toEqual(['DescribeEventBus'])
    },
  )

  it('passes as soon as a missing bus has been created', async () => {
    const { bridge, publisher } = given()
    bridge.buses.clear()
    await publisher.publish([message(1)])
    bridge.buses.add('orders')
    expect(await publisher.publish([message(1)])).toEqual([{ status: 'accepted' }])
    expect(bridge.delivered).toHaveLength(1)
  })

  it('detects a deleted bus within a minute', async () => {
    const { bridge, publisher, clock, actions } = given()
    await publisher.publish([message(1)])
    await clock.advance(59_999)
    await publisher.publish([message(2)])
    expect(actions()).toEqual(['DescribeEventBus', 'PutEvents', 'PutEvents'])
    bridge.buses.clear()
    await clock.advance(1)
    expect(await publisher.publish([message(3)])).toMatchObject([{ status: 'failed' }])
    expect(bridge.delivered).toHaveLength(2)
  })

  it('prevents sending if DescribeEventBus is denied', async () => {
    const { publisher, actions } = given({ failRequest: () => ({ code: 'AccessDeniedException' }) })
    expect(await publisher.publish([message(1)])).toEqual([
      { status: 'failed', reason: 'event bus orders could not be checked: AccessDeniedException' },
    ])
    expect(actions()).toEqual(['DescribeEventBus'])
  })

  it('ignores AccessDeniedException for a bus ARN, which may belong to another account', async () => {
    const failRequest = (action: string) => (action === 'PutEvents' ? undefined : { code: 'AccessDeniedException' })
    const busName = 'arn:aws:events:eu-west-1:444455556666:event-bus/orders'
    const { publisher, actions } = given({ failRequest }, { busName })
    expect(await publisher.publish([message(1)])).toEqual([{ status: 'accepted' }])
    expect(await publisher.publish([message(2)])).toEqual([{ status: 'accepted' }])
    expect(actions()).toEqual(['DescribeEventBus', 'PutEvents', 'PutEvents'])
  })

  it('runs only once for concurrent requests', async () => {
    const { bridge, publisher, actions } = given()
    const outcomes = await Promise.all([1, 2, 3].map((n) => publisher.publish([message(n)])))
    expect(outcomes.flat()).toEqual(Array(3).fill({ status: 'accepted' }))
    expect(actions()).toEqual(['DescribeEventBus', ...Array(3).fill('PutEvents')])
    expect(bridge.delivered).toHaveLength(3)
  })
})
