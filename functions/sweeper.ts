import { createSweeper } from '../src/relay/index.ts'
import { relayFromEnvironment } from './runtime/relay-options.ts'

const { options, onMiddy } = relayFromEnvironment()

/** Runs every minute. Sends events that the relay missed, and counts pending and dead rows. */
export const handler = onMiddy(createSweeper(options))
