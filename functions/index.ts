import { createRelay, createSweeper, type Relay, type Sweeper } from '../src/relay/index.ts'
import type { Destinations } from './runtime/destinations.ts'
import { relayFromEnvironment } from './runtime/relay-options.ts'

export type { Destinations }

/**
 * Creates the relay and the sweeper of the construct, with destinations of your own. Export both from the file that you
 * pass to the construct as `entry`.
 *
 * Throws `INVALID_SETTING` if an environment variable of the construct is missing or wrong.
 */
export function createFunctions(destinations: Destinations): { readonly relay: Relay; readonly sweeper: Sweeper } {
  const { options, onMiddy } = relayFromEnvironment(destinations)
  const relay = onMiddy(createRelay(options)) as Relay
  return { relay, sweeper: onMiddy(createSweeper(options)) as Sweeper }
}
