import { checkOptions, invalidSetting, isText } from '../../base/options.ts'
import { checkSystem, type OutboxSystem } from '../system.ts'
import { readMapFacts } from './read-map.ts'
import { type EventMap, whoGets } from './who-gets.ts'

/** Which events to look at. */
export type MapOptions = {
  /** Only these types. `*` stands for any text, as in `order.*`. Default: each type that a route or a handler names. */
  readonly types?: readonly string[]
  /** Only routes that take events of this source. Default: all routes. */
  readonly source?: string
}

/**
 * Says which consumers and handlers get each type of event. It reads the routes of the sweeper's last run, and the handlers
 * with which each consumer last ran. That takes a few queries, and a scan of at most 1 MB of each ledger. Throws
 * `INVALID_SETTING`, and errors of DynamoDB unchanged. What the role may not read is listed in `unchecked`.
 */
export async function showMap(system: OutboxSystem, options: MapOptions = {}): Promise<EventMap> {
  const checked = checkSystem('showMap', system)
  checkOptions('showMap', options, { types: true, source: true } satisfies Record<keyof MapOptions, true>)
  const { types = [], source } = options
  if (!Array.isArray(types) || !types.every(isText)) throw invalidSetting('types', 'must be a list of event types')
  if (source !== undefined && !isText(source)) throw invalidSetting('source', 'must be the name of a source')
  return whoGets(await readMapFacts(checked, undefined), options)
}
