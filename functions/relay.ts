import { createRelay } from '../src/relay/relay.ts'
import { relayFromEnvironment } from './runtime/relay-options.ts'

const { options, onMiddy } = relayFromEnvironment()

/**
 * The relay's Lambda handler, which sends new events to their destinations. It is triggered by the outbox table's
 * stream, and by the relay's two internal SQS queues.
 */
export const handler = onMiddy(createRelay(options))
