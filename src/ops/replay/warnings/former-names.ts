import { handlerNames } from '../../../deployment/declaration.ts'
import { handlersOf, hasHandler, lastManifestWith, typesIn, typesOfHandler } from '../../wiring/handler-names.ts'
import { historyOf } from '../../wiring/version-history.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import { ranUntil } from '../selection/ledger-retention.ts'
import type { ReplayOptions } from '../selection/replay-options.ts'

/*
 * Was a handler once called something else? Renames are not recorded, so this is a guess from the consumer's manifests,
 * and a replay uses it only for warnings. Another handler may be the former name by either of two rules:
 *
 *   1. It was removed. Its last version shared an event type with this handler, and no version had both.
 *   2. It has given up one of this handler's types, and no version had both for that type.
 *
 * Rule 2 is needed because handlers of several types can share a name. If only one of them is renamed, the old name
 * still exists, or the new one has already existed beside it. A handler that only a namesake still has meets
 * neither rule.
 */

/**
 * A possible rename of the handler `former` to `name`. `until` is the latest time at which `former` may have run, in
 * epoch milliseconds.
 */
export type FormerName = { readonly name: string; readonly former: string; readonly until: number }

/** Returns each possible former name once. Returns none unless the consumer has the handler `name` now. */
export function formerNames(consumer: WiredConsumer, name: string): readonly FormerName[] {
  if (!handlersOf(consumer).includes(name)) return []

  const removed = removedPredecessors(consumer, name)
  const isNew = ({ former }: FormerName): boolean => !removed.some((one) => one.former === former)
  return [...removed, ...predecessorsForOneType(consumer, name).filter(isNew)]
}

/** Rule 1. */
function removedPredecessors(consumer: WiredConsumer, name: string): readonly FormerName[] {
  const { manifests = [] } = consumer
  const everDeployed = [...new Set(manifests.flatMap(handlerNames))]
  const stillDeployed = new Set([...handlersOf(consumer), ...handlersOfNamesakes(consumer)])
  const deployedTogether = new Set(manifests.filter((manifest) => hasHandler(manifest, name)).flatMap(handlerNames))
  const candidates = everDeployed.filter((other) => !stillDeployed.has(other) && !deployedTogether.has(other))

  const types = typesOfHandler(consumer, name)
  return candidates.flatMap((former) => {
    const lastVersion = lastManifestWith(consumer, former)
    if (lastVersion === undefined || !mayShareType(typesIn(lastVersion, former), types)) return []
    return [{ name, former, until: ranUntil(lastVersion) }]
  })
}

/** A handler's types are undefined if they are unknown, and can then be any. */
function mayShareType(formerTypes: readonly string[] | undefined, types: readonly string[] | undefined): boolean {
  if (formerTypes === undefined) return true
  return formerTypes.some((type) => types === undefined || types.includes(type))
}

/** Rule 2. The result is sorted by when each handler first gave up a type. */
function predecessorsForOneType(consumer: WiredConsumer, name: string): readonly FormerName[] {
  const { manifests = [] } = consumer
  const types = typesOfHandler(consumer, name) ?? []

  // There is one period for each type that another handler has given up. `beside` lists who took the type with it.
  const periods = types.flatMap((type) => {
    const { handlers } = historyOf({ manifests }).ofType(type)
    return handlers.filter((other) => hasGivenUp(consumer, other.name, type) && !other.beside.has(name))
  })

  const oldestFirst = periods.toSorted((a, b) => a.until - b.until)
  const byHandler = Map.groupBy(oldestFirst, (period) => period.name)
  return Array.from(byHandler, ([former, own]) => ({ name, former, until: Math.max(...own.map(({ until }) => until)) }))
}

/** Whether a handler that once took the type is known to take it no longer. */
function hasGivenUp(consumer: WiredConsumer, handler: string, type: string): boolean {
  const isStillHere = handlersOf(consumer).includes(handler)
  if (!isStillHere) return !handlersOfNamesakes(consumer).includes(handler)

  const types = typesOfHandler(consumer, handler)
  return types !== undefined && !types.includes(type)
}

const handlersOfNamesakes = ({ namesakes = [] }: WiredConsumer): readonly string[] => namesakes.flatMap(handlersOf)

/**
 * Finds the handlers that may have been renamed during the replayed period. The ledger records events per handler name,
 * so a replay runs the events that were handled under the old name as new ones.
 */
export function findRenames(
  consumer: WiredConsumer,
  { handlers = [], from = 0 }: ReplayOptions,
): readonly FormerName[] {
  // The ledger no longer has the events from before its retention, so an older rename makes no difference.
  const keepMs = (consumer.lastRun?.keepSeconds ?? 0) * 1000
  const since = Math.max(from, consumer.ledger.clock.now() - keepMs)
  const formers = [...new Set(handlers)].flatMap((name) => formerNames(consumer, name))
  return formers.filter(({ until }) => until > since)
}

export function renameWarning({ name, former }: FormerName): string {
  return `${name} may be the new name of ${former}. Events that ${former} has handled count as missing, and run again. To send only lost events, use \`verify\` with --after-seconds 0 --repair, or set --from to the time of that deployment.`
}
