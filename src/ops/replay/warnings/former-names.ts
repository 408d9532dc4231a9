import { handlerNames } from '../../../deployment/declaration.ts'
import { handlersOf, hasHandler, lastManifestWith, typesIn, typesOfHandler } from '../../wiring/handler-names.ts'
import { historyOf } from '../../wiring/version-history.ts'
import type { WiredConsumer } from '../../wiring/wiring.ts'
import { ranUntil } from '../selection/ledger-retention.ts'
import type { ReplayOptions } from '../selection/replay-options.ts'

/**
 * A possible rename of the handler `former` to `name`. `until` is the latest time at which `former` may have run, in
 * epoch milliseconds.
 */
export type FormerName = { readonly name: string; readonly former: string; readonly until: number }

/**
 * Finds possible earlier names of a handler: handlers that once took one of its event types, but never together with
 * it. Renames are not recorded, so a replay uses this guess only for warnings.
 */
export function formerNames(consumer: WiredConsumer, name: string): readonly FormerName[] {
  const { manifests = [], namesakes = [] } = consumer
  const present = handlersOf(consumer)
  if (!present.includes(name)) return []

  const types = typesOfHandler(consumer, name)
  const moved = namesakes.flatMap(handlersOf)
  const beside = new Set([
    ...present,
    ...moved,
    ...manifests.filter((one) => hasHandler(one, name)).flatMap(handlerNames),
  ])
  const removed = [...new Set(manifests.flatMap(handlerNames))].flatMap((former) => {
    const last = lastManifestWith(consumer, former)
    if (last === undefined || beside.has(former)) return []
    const sharesType = typesIn(last, former)?.some((type) => types?.includes(type) ?? true) ?? true
    return sharesType ? [{ name, former, until: ranUntil(last) }] : []
  })

  // Handlers of several types can share a name. So the old name may still exist, or the new one may have existed
  // beside it for another type.
  const remaining = (types ?? []).flatMap((type) => {
    const { handlers } = historyOf({ manifests }).ofType(type)
    const hasLeftType = (one: string): boolean =>
      present.includes(one) ? typesOfHandler(consumer, one)?.includes(type) === false : !moved.includes(one)
    return handlers.filter((one) => hasLeftType(one.name) && !one.beside.has(name))
  })
  const lastRuns = new Map(remaining.sort((a, b) => a.until - b.until).map((one) => [one.name, one.until]))
  for (const { former } of removed) lastRuns.delete(former)

  return [...removed, ...Array.from(lastRuns, ([former, until]) => ({ name, former, until }))]
}

/**
 * Finds the handlers that may have been renamed during the replayed period. The ledger records events per handler name,
 * so a replay runs the events that were handled under the old name as new ones.
 */
export function findRenames(
  consumer: WiredConsumer,
  { handlers = [], from = 0 }: ReplayOptions,
): readonly FormerName[] {
  const keepMs = (consumer.lastRun?.keepSeconds ?? 0) * 1000
  const since = Math.max(from, consumer.ledger.clock.now() - keepMs)
  const formers = [...new Set(handlers)].flatMap((name) => formerNames(consumer, name))
  return formers.filter(({ until }) => until > since)
}

export function renameWarning({ name, former }: FormerName): string {
  return `${name} may be the new name of ${former}. Events that ${former} has handled count as missing, and run again. To send only lost events, use \`verify\` with --after-seconds 0 --repair, or set --from to the time of that deployment.`
}
