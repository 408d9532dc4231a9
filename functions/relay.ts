import { createRelay } from '../src/relay/index.ts'
import { relayFromEnvironment } from './runtime/relay-options.ts'

const { options, onMiddy } = relayFromEnvironment()

/** Runs on the stream of the outbox table and on its own two queues, and sends new events. */
export const handler = onMiddy(createRelay(options))
