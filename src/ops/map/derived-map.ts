import { deriveRoutes } from '../../deployment/declaration.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { MapFacts, MappedConsumer } from './read-map.ts'

/**
 * Builds the event map for undeployed consumers, deriving the routes from their handlers as a deployment would. The
 * `dev` command routes events the same way.
 */
export function deriveMap(consumers: readonly MappedConsumer[]): MapFacts {
  const derived = consumers.map((consumer) => ({ consumer, routes: routesOf(consumer) }))
  return {
    routes: derived.flatMap(({ routes }) => routes),
    consumers: derived.map(({ consumer, routes }) => ({ ...consumer, ways: routes.filter(({ to }) => to.length > 0) })),
    foreign: [],
    sampled: false,
    unchecked: [],
  }
}

function routesOf({
  name,
  kind,
  handlers,
  isWhole,
  ignore = [],
  decodeFirst,
}: MappedConsumer): readonly RouteOutline[] {
  if (kind !== 'consumer') return []
  if (!isWhole || decodeFirst) return [{ to: [{ name }] }]
  const outline = { name, ignore, handlers: handlers.map((handler) => ({ name: handler.name, types: handler.takes })) }
  return deriveRoutes(outline, { name }).map(({ type = [], to }) => ({ type: [type].flat(), to }))
}
