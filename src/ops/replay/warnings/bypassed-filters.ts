import { valuesOf } from '../../one-or-many.ts'
import { typesOfHandler } from '../../wiring/handler-names.ts'
import { isQueueOf, matchingRoutes } from '../../wiring/unrouted.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import type { ReplayOptions } from '../selection/replay-options.ts'
import type { Relays } from './read-relays.ts'

/**
 * Warns if the selected events normally reach the consumer through a bus or topic, whose filters a replay bypasses.
 * Subscriptions are not recorded, so it assumes that for each type that is routed to one, and not to the queue.
 */
export function filterWarnings(consumer: WiredConsumer, { all }: Relays, options: ReplayOptions): readonly string[] {
  const routes = all.flatMap((relay) => relay.routes ?? [])
  // The empty type stands for those that only a catch-all route matches.
  const routedTypes = routes.flatMap(({ type = [''] }) => type)
  const handledTypes = (options.handlers ?? []).flatMap((name) => typesOfHandler(consumer, name) ?? routedTypes)
  const types = [options.type ?? handledTypes].flat()

  const isIndirect = (source: string, type: string): boolean => {
    const destinations = matchingRoutes({ source, type }, routes).flatMap(({ to }) => to)
    const isDirect = destinations.some((destination) => isQueueOf(consumer, destination))
    return !isDirect && destinations.some(({ queueUrl, forwardsTo }) => (queueUrl ?? forwardsTo) === undefined)
  }
  if (!valuesOf(options.source).some((source) => types.some((type) => isIndirect(source, type)))) return []

  return [
    `${consumer.name} seems to get these events through a bus or topic. A replay sends straight to its queue, and bypasses all rules and subscription filters. If there is a filter, name the events that it would pass: replay <id>...${options.missing ? ' Those that it has dropped always look missing.' : ''}`,
  ]
}
