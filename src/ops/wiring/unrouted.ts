import { shellQuote } from '../../base/words.ts'
import { handledTypes } from '../../deployment/declaration.ts'
import { isSameQueue } from '../../table/sent.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { RowSummary } from '../row-summary.ts'
import { handlersOf } from './handler-names.ts'
import type { WiredConsumer, Wiring } from './wiring.ts'

/** The event types that a consumer subscribes to, but that no route sends to it. */
export type UnroutedTypes = { readonly consumer: string; readonly types: readonly string[] }

/**
 * Finds event types that have a handler but no route. It reports nothing if the routes or the consumer's event types
 * are unknown.
 */
export function findUnrouted({ consumers, routes }: Wiring): readonly UnroutedTypes[] {
  if (routes === undefined) return []
  return consumers.flatMap((consumer) => {
    const ways = routesInto(consumer, routes)
    const types = (typesToRoute(consumer) ?? []).filter((one) => !ways.some(({ type }) => type?.includes(one) ?? true))
    return types.length === 0 ? [] : [{ consumer: consumer.name, types }]
  })
}

type WithQueue = Pick<WiredConsumer, 'queueUrl'>

export function isQueueOf(consumer: WithQueue, { queueUrl }: { readonly queueUrl?: string }): boolean {
  return queueUrl !== undefined && isSameQueue(queueUrl, consumer.queueUrl)
}

/** Returns the routes that name the consumer's queue as a destination. */
export function directRoutes(consumer: WithQueue, routes: readonly RouteOutline[]): readonly RouteOutline[] {
  return routes.filter(({ to }) => to.some((destination) => isQueueOf(consumer, destination)))
}

/**
 * Returns the routes to the consumer's queue. If there are none, returns the routes to buses, topics and custom
 * destinations, which may forward events to it.
 */
export function routesInto(consumer: WiredConsumer, routes: readonly RouteOutline[]): readonly RouteOutline[] {
  const direct = directRoutes(consumer, routes)
  return direct.length > 0 ? direct : routes.filter(({ to }) => to.some(({ queueUrl }) => queueUrl === undefined))
}

/** Returns the event types that the consumer needs routes for, or undefined if they are unknown. */
export function typesToRoute(consumer: WiredConsumer): readonly string[] | undefined {
  const { nextVersion, hasUnknownTypes, takesHash } = consumer
  // A hash that matches no recorded version says that the types have changed, but not how.
  if (nextVersion === undefined || (hasUnknownTypes && takesHash !== undefined)) return undefined
  const names = handlersOf(consumer)
  const handlers = nextVersion.handlers.filter(({ name }) => names.includes(`${nextVersion.name}/${name}`))
  return handledTypes({ ...nextVersion, handlers })
}

/** The CLI reads the routes that the last sweep has stored. */
const NEW_ROUTE = 'A new route shows here within a minute.'

/** Formats a CLI note for each consumer that is missing a route. */
export function unroutedNotes(wiring: Wiring): readonly string[] {
  return findUnrouted(wiring).map(({ consumer, types }) => {
    const them = types.length === 1 ? 'it' : 'them'
    return `${consumer} handles ${types.map(shellQuote).join(', ')}, but no route of this outbox sends ${them} to its queue. ${NEW_ROUTE} If you have deployed none, add one, unless these events come from somewhere else.`
  })
}

/** Returns the routes that match this row's source and type. */
export function matchingRoutes(
  { source = '', type = '' }: Pick<RowSummary, 'source' | 'type'>,
  routes: readonly RouteOutline[],
): readonly RouteOutline[] {
  return routes.filter((route) => (route.source?.includes(source) ?? true) && (route.type?.includes(type) ?? true))
}

/** Whether the row is pending and matches no route. False if the routes, or the row's source or type, are unknown. */
export function lacksRoute(row: RowSummary, routes: readonly RouteOutline[] | undefined): boolean {
  const { state, source, type, forgotten } = row
  // A row that was erased with `forget` needs no route, because the relay ignores it.
  if (forgotten !== undefined) return false
  if (state !== 'pending' || source === undefined || type === undefined) return false
  return routes !== undefined && matchingRoutes(row, routes).length === 0
}

/** Formats the warning for a pending row that matches no route. See {@link lacksRoute}. */
export function noRouteText({ source = '', type = '' }: Pick<RowSummary, 'source' | 'type'>): string {
  return `No route takes ${shellQuote(type)} of ${shellQuote(source)}. Such an event stops its group, and becomes a dead letter after an hour. Deploy a route or a handler for it, or list its type in \`ignore\`. ${NEW_ROUTE}`
}
