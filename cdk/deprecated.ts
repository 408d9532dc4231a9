import { checkOptionsLeniently } from '../src/base/lenient-options.ts'
import { invalidSetting } from '../src/base/options.ts'
import { EventBridgeDestination } from './destinations/event-bridge-destination.ts'
import type { OutboxDestination, OutboxRoute, PlainDestination } from './destinations/routes.ts'
import { SqsDestination } from './destinations/sqs-destination.ts'

/**
 * Converts the deprecated forms of a route's `to` option, `{ name, queue }` and `{ name, eventBus }`, to
 * `SqsDestination` and `EventBridgeDestination`.
 */
export function withDestinations(route: OutboxRoute): OutboxRoute {
  if (!route?.to) throw invalidSetting('route.to', 'must be a destination, or a list of them')
  return { ...route, to: [route.to].flat().map(toDestination) }
}

function toDestination(given: OutboxDestination | PlainDestination): OutboxDestination {
  if ('bind' in given) return given
  checkOptionsLeniently('route.to', given, { name: true, queue: true, eventBus: true })
  const { name } = given
  return 'queue' in given
    ? new SqsDestination(given.queue, { name })
    : new EventBridgeDestination(given.eventBus, { name })
}
