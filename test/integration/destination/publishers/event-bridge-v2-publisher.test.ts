import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import type {
  PutRawEventsRequest,
  PutRawEventsRequestEntry,
  PutRawEventsResultEntry,
} from '@aws-sdk/client-eventbridgev2'
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { createEventBridgeV2Publisher } from '../../../../src/destination/publishers/event-bridge-v2-publisher.ts'
import { unwrapBody } from '../../../../src/message/formats.ts'

/** The CBOR codec that the EventBridge v2 client uses on the wire, loaded from the client's own dependencies. */
const { cbor } = createRequire(import.meta.resolve('@aws-sdk/client-eventbridgev2'))('@smithy/core/cbor')
const busArn = `arn:aws:events:eu-west-1:111111111111:event-busv2/shop/${'a'.repeat(25)}`
afterEach(() => vi.unstubAllEnvs())

/**
 * Starts a fake EventBridge v2 server, and returns a publisher that calls it through the real SDK client. The group ids
 * `throttled`, `unanswered` and `invalid` trigger those faults.
 */
async function startBus() {
  const stored = new Map<string, PutRawEventsRequestEntry>()
  const put = (entry: PutRawEventsRequestEntry): PutRawEventsResultEntry => {
    const { EventGroupId, DeduplicationId } = entry.SystemMetadata ?? {}
    if (EventGroupId === 'throttled') return { ErrorCode: 'ThrottlingException', ErrorMessage: 'secret' }
    if (EventGroupId === 'unanswered') return {}
    const key = `${EventGroupId} ${DeduplicationId}`
    if (stored.has(key)) return { SuccessCode: 'DEDUPLICATED' }
    return { SuccessCode: 'PUBLISHED', EventId: String(stored.set(key, entry).size) }
  }
  const answer = ({ EventBusArn, Entries = [] }: PutRawEventsRequest) => {
    if (EventBusArn !== busArn) return { __type: 'ResourceNotFoundException' }
    const bytes = Entries.reduce((sum, { Data }) => sum + (Data?.length ?? 0), 0)
    const isInvalid = Entries.some(({ SystemMetadata: is }) => !is?.ContentType || is.EventGroupId === 'invalid')
    if (isInvalid || bytes > 1_048_576 || Entries.length > 100) return { __type: 'InvalidInputException' }
    return { Entries: Entries.map(put) }
  }
  const server = createServer(async (request, response) => {
    const body = answer(cbor.deserialize(Buffer.concat(await request.toArray())))
    response.writeHead('__type' in body ? 400 : 200, { 'smithy-protocol': 'rpc-v2-cbor' }).end(cbor.serialize(body))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  vi.stubEnv('AWS_ENDPOINT_URL', `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'local')
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'local')
  return { stored, ...createEventBridgeV2Publisher({ busArn }) }
}

const EVENT = { specversion: '1.0', id: 'e-1', source: 'shop', type: 'order.placed', data: { name: 'Zoë 🍵' } }
const message = (groupId: string, body = JSON.stringify(EVENT)) => ({ groupId, deduplicationId: 'e-1', body })
const ACCEPTED = { status: 'accepted' }

it('the publisher returns `accepted` if the bus drops an event as a duplicate', async () => {
  const { publish, stored, name } = await startBus()
  for (const _time of [1, 2]) expect(await publish([message('shop/ann')])).toEqual([ACCEPTED])
  const sent = Array.from(stored, ([key, { Data = [] }]) => [key, Buffer.from(Data).toString()])
  expect(name).toEqual('shop')
  expect(sent).toEqual([['shop/ann e-1', JSON.stringify(EVENT)]])
})

it('the publisher returns a separate outcome for each entry of a partly failed batch', async () => {
  const { publish } = await startBus()
  const faults = [message('throttled'), message('a', 'text'), message('unanswered'), message('b')]
  const outcomes = [
    { status: 'failed', reason: 'ThrottlingException' },
    { status: 'refused', reason: 'the body is not JSON' },
    { status: 'failed', reason: 'the entry is missing in the answer' },
    ACCEPTED,
  ]
  expect(await publish(faults)).toEqual(outcomes)
  const invalid = { status: 'failed', reason: 'InvalidInputException' }
  expect(await publish([message('invalid'), ...faults])).toEqual([invalid, ...outcomes])
})

it('the publisher sends an event of exactly `maxBytes`, and rejects one that is a byte larger', async () => {
  const { publish, sizeOf, maxBytes } = await startBus()
  const text = randomBytes(maxBytes)
    .toString('hex')
    .slice(0, maxBytes - sizeOf(message('g', '""')))
  const outcomes = await publish([message('g', `"${text}"`), message('h', `"${text}x"`)])
  expect(outcomes).toMatchObject([ACCEPTED, { status: 'refused' }])
})

it('the publisher fails for the ARN of a nonexistent or classic bus', async () => {
  await startBus()
  const { publish } = createEventBridgeV2Publisher({ busArn: busArn.replace('shop', 'gone') })
  expect(await publish([message('g')])).toEqual([{ status: 'failed', reason: 'ResourceNotFoundException' }])
  const classic = 'arn:aws:events:eu-west-1:111111111111:event-bus/shop'
  expect(() => createEventBridgeV2Publisher({ busArn: classic })).toThrow(/For a classic bus/)
})

it.each([
  ['PutRawEvents', EVENT],
  ['PutEvents as a CloudEvent', { id: 'other', source: 's', 'detail-type': 't', detail: EVENT }],
  ['PutEvents as plain data', { id: 'e-1', source: 'shop', 'detail-type': 'order.placed', detail: EVENT.data }],
])('a consumer decodes an event sent by %s, with or without EventBridge metadata', (_, Data) => {
  const { content } = unwrapBody(JSON.stringify(Data))
  expect(content).toMatchObject({ ok: true, event: { id: 'e-1', type: 'order.placed', data: EVENT.data } })
  const metadata = { Metadata: { tenant: 'a' }, SystemMetadata: { 'aws:EventId': '1', 'aws:DeliveryType': 'REPLAY' } }
  expect(unwrapBody(JSON.stringify({ Data, ...metadata }))).toMatchObject({ content, subscriber: metadata })
})
