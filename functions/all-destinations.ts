import { propertyOf } from '../src/base/errors.ts'
import { createEventBridgeV2Publisher } from '../src/destination/publishers/event-bridge-v2-publisher.ts'
import { createSnsPublisher } from '../src/destination/publishers/sns-publisher.ts'
import type { InvocationContext, StreamEvent } from '../src/relay/index.ts'
import { createFunctions, type StreamResponse, type SweepReport } from './index.ts'

/**
 * The relay and sweeper handlers for an outbox with an optional destination. They are a separate bundle, so that other
 * outboxes do not have to load these clients. A function has only one bundle, so this one has all of them.
 */
export const { relay, sweeper } = createFunctions({
  'event-bus-v2': createEventBridgeV2Publisher,
  'sns-topic': createSnsPublisher,
})

/** Serves as either function, for a monitoring wrapper that calls `index.handler`, as in the default bundles. */
export async function handler(event: unknown, context?: InvocationContext): Promise<StreamResponse | SweepReport> {
  return propertyOf(event, 'Records') === undefined ? sweeper(event, context) : relay(event as StreamEvent, context)
}
