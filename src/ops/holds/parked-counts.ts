import { countParked, type HeldGroup, isOfWorker } from '../../base/held-group.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'

/*
 * A parked event has an item for each of its handlers, so the counts of handlers or holds must not be added up. All
 * totals of parked events come from here. The browser uses them too.
 */

/** The parked events, counted by the handlers that they wait for. Each event is in one entry. */
export type ParkedCounts = readonly { readonly handlers: readonly string[]; readonly events: number }[]

/** A worker's parked events have no items, so they are taken from `holds`. */
export function parkedCounts(items: readonly DeadItem[], holds: readonly HeldGroup[]): ParkedCounts {
  const parked = items.filter(({ state }) => state === 'parked')
  const byEvent = Map.groupBy(parked, ({ id }) => id)
  const ofConsumers = Array.from(byEvent.values(), (own) => ({
    handlers: own.map(({ handler }) => handler).sort(),
    events: 1,
  }))
  const ofWorkers = holds.filter(isOfWorker).map(({ handlers, parked: events }) => ({ handlers, events }))

  const alike = Map.groupBy([...ofConsumers, ...ofWorkers], ({ handlers }) => handlers.join())
  return Array.from(alike.values(), (same) => ({ handlers: same[0]?.handlers ?? [], events: totalParked(same) }))
}

/** The number of events that are parked for any of `names`. Default: for any handler. */
export function totalParked(counts: ParkedCounts = [], names?: readonly string[]): number {
  const wanted = counts.filter(({ handlers }) => names?.some((name) => handlers.includes(name)) ?? true)
  return wanted.reduce((sum, { events }) => sum + events, 0)
}

/** How many of `items` repeat a parked event for another handler. */
export function countRepeats(items: readonly DeadItem[]): number {
  return items.filter(({ state }) => state === 'parked').length - countParked(items)
}
