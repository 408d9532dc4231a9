import { createRelay, createSweeper, type Relay, type Sweeper } from '../src/relay/index.ts'
import type { Destinations } from './runtime/destinations.ts'
import { relayFromEnvironment } from './runtime/relay-options.ts'

export type { StreamResponse, SweepReport } from '../src/relay/index.ts'
export type { Destinations, Relay, Sweeper }

/**
 * Creates the relay and sweeper Lambda handlers with support for your custom destinations. Export both handlers from
 * the file that you pass to `TransactionalOutbox` as `entry`.
 *
 * Throws `INVALID_SETTING` if an environment variable that the construct sets is missing or invalid.
 *
 * @example
 * import { createFunctions } from 'dynamodb-outbox/functions'
 * import type { Publisher } from 'dynamodb-outbox/relay'
 *
 * // Receives the settings that your destination's bind() returns, with kind: 'webhook'.
 * declare function createWebhook(settings: { name: string; url: string }): Publisher
 * export const { relay, sweeper } = createFunctions({ webhook: createWebhook })
 */
export function createFunctions(destinations: Destinations): { readonly relay: Relay; readonly sweeper: Sweeper } {
  const { options, onMiddy } = relayFromEnvironment(destinations)
  const relay = onMiddy(createRelay(options)) as Relay
  return { relay, sweeper: onMiddy(createSweeper(options)) as Sweeper }
}
