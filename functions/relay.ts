import { neverThrowing } from '../src/base/telemetry.ts'
import { relayOn } from '../src/relay/relay.ts'
import { wireRelayWith } from '../src/relay/run.ts'
import { relayFromEnvironment } from './runtime/relay-options.ts'

const { options, onMiddy } = relayFromEnvironment()

/** Runs on the stream of the outbox table and on its own two queues, and sends new events. */
export const handler = onMiddy(relayOn(wireRelayWith('createRelay', options, () => neverThrowing(options))))
