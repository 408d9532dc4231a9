import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { connectRoutes } from '../../../../functions/runtime/destinations.ts'
import type { DestinationSetting } from '../../../../src/deployment/settings.ts'
import { createPublisher } from '../../../../src/relay/index.ts'

beforeEach(() => vi.stubEnv('AWS_REGION', 'eu-west-1'))
afterEach(() => vi.unstubAllEnvs())

const queue: DestinationSetting = {
  kind: 'sqs',
  name: 'orders',
  queueUrl: 'https://sqs.eu-west-1.amazonaws.com/1/orders.fifo',
}
const bus: DestinationSetting = { kind: 'event-bus', name: 'audit', busName: 'shop' }

it('two routes to the same queue share one SQS publisher', () => {
  const [first, second] = connectRoutes([
    { source: 'shop', to: [queue, bus] },
    { type: ['a', 'b'], to: [queue] },
  ])
  expect(first).toMatchObject({ source: 'shop', to: [{ name: 'orders' }, { name: 'audit', maxBytes: 1_048_575 }] })
  expect(second).toMatchObject({ type: ['a', 'b'] })
  const [[ours], [theirs]] = [[first?.to].flat(), [second?.to].flat()]
  expect(theirs).toBe(ours)
})

it('connectRoutes throws a helpful error for an invalid destination', () => {
  expect(() => connectRoutes([{ to: [{ kind: 'fax', name: 'news' }] }])).toThrow(/"fax" is not .*createFunctions/)
  expect(() => connectRoutes([{ to: [{ kind: 'sqs', name: 'orders' }] }])).toThrow('queueUrl must be the URL')
  expect(() => connectRoutes([{ to: [{ ...bus, queueUrl: 'q' }] }])).toThrow('"queueUrl" is not an option')
})

it('connectRoutes says how to register an optional destination', () => {
  expect(() => connectRoutes([{ to: [{ kind: 'sns-topic', name: 'news' }] }])).toThrow(
    /install @aws-sdk\/client-sns, .* dynamodb-outbox\/sns .*{ 'sns-topic': createSnsPublisher }/,
  )
})

it("a user's own kind `sns` gets its settings unchanged", () => {
  const sns = vi.fn(() => createPublisher({ name: 'news', send: async () => ({ status: 'accepted' }) }))
  const setting = { name: 'news', topicArn: 'arn', attributes: 'not a mapping' }
  expect(connectRoutes([{ to: [{ kind: 'sns', ...setting }] }], { sns })).toMatchObject([{ to: [{ name: 'news' }] }])
  expect(sns).toHaveBeenCalledWith(setting)
})

it('a custom destination gets only the events that fit its `maxBytes`', async () => {
  const send = vi.fn(async () => ({ status: 'accepted' as const }))
  const messages = ['éé', 'éé!'].map((body) => ({ body, groupId: 'g', deduplicationId: 'd' }))
  expect(await createPublisher({ name: 'news', maxBytes: 4, send }).publish(messages)).toEqual([
    { status: 'accepted' },
    { status: 'refused', reason: 'the event has 5 bytes; news accepts at most 4' },
  ])
  expect(send).toHaveBeenCalledOnce()
})
