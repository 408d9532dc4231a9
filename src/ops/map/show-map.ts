import { isText } from '../../base/members.ts'
import { checkOptions, invalidSetting } from '../../base/options.ts'
import { checkSystem, type OutboxSystem } from '../system.ts'
import { readMapFacts } from './read-map.ts'
import { type EventMap, whoGets } from './who-gets.ts'

/** Filters for the events that `showMap` reports on. */
export type MapOptions = {
  /**
   * Only these event types. `*` is a wildcard, as in `order.*`. Default: every type that appears in a route or a
   * handler.
   */
  readonly types?: readonly string[]
  /** Only routes that match events from this source. Default: all routes. */
  readonly source?: string
}

/**
 * Reports which consumers and handlers receive each event type. It uses the routes that the sweeper stored on its last
 * run, and the handlers that each consumer had when it last ran. This costs a few queries, and a scan of at most 1 MB
 * of each ledger. Throws `INVALID_SETTING`, and passes DynamoDB errors through. Reads that IAM denies are listed in
 * `unchecked`.
 */
export async function showMap(system: OutboxSystem, options: MapOptions = {}): Promise<EventMap> {
  const checked = checkSystem('showMap', system)
  checkOptions('showMap', options, { types: true, source: true } satisfies Record<keyof MapOptions, true>)
  const { types = [], source } = options
  if (!Array.isArray(types) || !types.every(isText)) throw invalidSetting('types', 'must be a list of event types')
  if (source !== undefined && !isText(source)) throw invalidSetting('source', 'must be the name of a source')
  return whoGets(await readMapFacts(checked, undefined), options)
}
