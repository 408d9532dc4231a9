import { createEventBridgeV2Publisher } from '../src/relay/publishers/event-bridge-v2-publisher.ts'
import { createFunctions } from './index.ts'

/** Relay and sweeper of an outbox with an `EventBridgeV2Destination`. Other outboxes do not load its client. */
export const { relay, sweeper } = createFunctions({ 'event-bus-v2': createEventBridgeV2Publisher })
