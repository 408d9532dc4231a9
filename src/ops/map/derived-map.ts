import { deriveRoutes } from '../../deployment/declaration.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { MapFacts, MappedConsumer } from './read-map.ts'

/**
 * Builds the data for the `map` command from consumers that are not deployed yet. The routes are derived from their
 * handlers, as in a deployment or under the `dev` command.
 */
export function deriveMap(consumers: readonly MappedConsumer[]): MapFacts {
  const derived = consumers.map((consumer) => ({ consumer, routes: deriveConsumerRoutes(consumer) }))
  return {
    routes: derived.flatMap(({ routes }) => routes),
    consumers: derived.map(({ consumer, routes }) => ({ ...consumer, ways: routes.filter(({ to }) => to.length > 0) })),
    foreign: [],
    sampled: false,
    unchecked: [],
  }
}

function deriveConsumerRoutes({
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
