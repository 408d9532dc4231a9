import { createEventBridgeV2Publisher } from '../src/relay/publishers/event-bridge-v2-publisher.ts'
import { createFunctions } from './index.ts'

/**
 * The relay and sweeper handlers for an outbox with an `EventBridgeV2Destination`. They are a separate bundle, so that
 * other outboxes do not have to load the EventBridge V2 client.
 */
export const { relay, sweeper } = createFunctions({ 'event-bus-v2': createEventBridgeV2Publisher })
