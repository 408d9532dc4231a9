import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { connectRoutes } from '../../../../functions/runtime/destinations.ts'
import type { DestinationSetting } from '../../../../src/deployment/settings.ts'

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
