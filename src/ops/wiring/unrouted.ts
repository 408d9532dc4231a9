import { handledTypes } from '../../deployment/declaration.ts'
import { isSameQueue } from '../../table/sent.ts'
import type { RouteOutline } from '../../table/stored-routes.ts'
import type { RowSummary } from '../row-summary.ts'
import { shellWord } from '../words.ts'
import type { WiredConsumer, Wiring } from './wiring.ts'

/** The types that a consumer's handlers took when it last ran, and that no route sends to it. */
export type Unrouted = { readonly consumer: string; readonly types: readonly string[] }

/** Finds forgotten routes. It finds none where the routes or a consumer's types are not known. */
export function findUnrouted({ consumers, routes }: Wiring): readonly Unrouted[] {
  if (routes === undefined) return []
  return consumers.flatMap((consumer) => {
    const ways = routesInto(consumer, routes)
    const types = typesOf(consumer).filter((one) => !ways.some(({ type }) => type?.includes(one) ?? true))
    return types.length === 0 ? [] : [{ consumer: consumer.name, types }]
  })
}

/** The routes to its queue. If there are none, its events may come through a bus or a destination of your own. */
export function routesInto(consumer: WiredConsumer, routes: readonly RouteOutline[]): readonly RouteOutline[] {
  const direct = routes.filter(({ to }) =>
    to.some(({ queueUrl }) => queueUrl !== undefined && isSameQueue(queueUrl, consumer.queueUrl)),
  )
  return direct.length > 0 ? direct : routes.filter(({ to }) => to.some(({ queueUrl }) => queueUrl === undefined))
}

/** A handler that the deployment no longer declares needs no route, even if the new version has not run yet. */
function typesOf({ current, handlers: declared }: WiredConsumer): readonly string[] {
  if (current === undefined) return []
  const handlers = current.handlers.filter(({ name }) => declared?.includes(`${current.name}/${name}`) ?? true)
  return handledTypes({ ...current, handlers }) ?? []
}

/** One sentence for each consumer with a forgotten route, as a note of a command. */
export function unroutedNotes(wiring: Wiring): readonly string[] {
  return findUnrouted(wiring).map(({ consumer, types }) => {
    const them = types.length === 1 ? 'it' : 'them'
    return `${consumer} handles ${types.map(shellWord).join(', ')}, but no route of this outbox sends ${them} to its queue. Add a route, unless these events come from somewhere else.`
  })
}

/** The routes that take the event of this row. */
export function routesOf(
  { source = '', type = '' }: Pick<RowSummary, 'source' | 'type'>,
  routes: readonly RouteOutline[],
): readonly RouteOutline[] {
  return routes.filter((route) => (route.source?.includes(source) ?? true) && (route.type?.includes(type) ?? true))
}

/** Whether the row is pending, and no route takes it. False if the routes, its source or its type are not known. */
export function lacksRoute(row: RowSummary, routes: readonly RouteOutline[] | undefined): boolean {
  const { state, source, type, forgotten } = row
  // The relay skips a forgotten row, so that needs no route.
  if (forgotten !== undefined) return false
  if (state !== 'pending' || source === undefined || type === undefined) return false
  return routes !== undefined && routesOf(row, routes).length === 0
}

/** What to say of a row that {@link lacksRoute}. */
export function noRouteText({ source = '', type = '' }: Pick<RowSummary, 'source' | 'type'>): string {
  return `No route takes ${shellWord(type)} of ${shellWord(source)}. Such an event stops its group, and becomes a dead letter after an hour. Deploy a handler for the type, or list it in \`ignore\`.`
}
