import { omitUndefined } from '../../base/members.ts'
import { isOrderedKey, keyText, type RowKey, rowNames } from '../../table/row.ts'
import type { EventRef } from '../find/find-event.ts'
import { findRows, type RowLocation } from '../find/find-rows.ts'
import { historyEntry } from '../row-summary.ts'
import { identityOf } from '../store/row-event.ts'
import { namesOf } from '../stored-messages/dead-item.ts'
import type { CheckedSystem } from '../system.ts'
import { undefinedIfEmpty } from '../unchecked.ts'
import { checkNoHeldGroups } from './check-held-groups.ts'
import type { ChooseHandlers } from './choose-handlers.ts'
import { type ChosenDelivery, chooseNamed } from './choose-named.ts'
import { beginReplay, endReplay, listReplays } from './dynamo-replay-record.ts'
import { chooseMissing } from './find-missing.ts'
import { namedWarnings, type PlannedDelivery, rowKeyHash } from './named-warnings.ts'
import type { ListedEvent, ReplaySummary } from './replay-summary.ts'
import { readEventList } from './selection/event-list.ts'
import { checkpointKey, type ReplayOptions } from './selection/replay-options.ts'
import { type SendContext, sendAll } from './send-all.ts'
import { commandOf } from './unfinished.ts'
import { walkNamed } from './walk-named.ts'
import { withEventsAdvice } from './warnings/follow-ups.ts'

type Target = Pick<SendContext, 'consumer' | 'relays' | 'unchecked' | 'observer'>

const ONLY_THE_REST =
  'Repeat only the names that were left out, for the handlers that did not get them. The others were sent, and --again would run them once more.'

/**
 * Replays the events that `options.events` names. It reads them twice: first to warn, and then to send. The second time
 * decides, so an event that has failed or was erased in between is left out.
 */
export async function replayNamed(
  system: CheckedSystem,
  options: ReplayOptions,
  target: Target,
): Promise<ReplaySummary> {
  const { consumer, unchecked } = target
  const { handlers = [], missing, again, dryRun, signal, by, reason } = options
  const entry = dryRun ? undefined : historyEntry('replay', { by, reason, at: system.clock.now() })

  const refs = readEventList(options.events ?? [])
  const places = await findRows(system, refs, { ...options, unchecked }, consumer && { consumer, handlers })
  if (signal?.aborted) return { replayed: 0, left: 0, whole: false }
  const found = places.filter((place) => typeof place !== 'string')
  const keys = [...new Map(found.map((key) => [keyText(key), key])).values()]
  if (consumer && !missing) await checkNoHeldGroups(system, consumer, options, groupsAmong(keys))

  const name = checkpointKey(options)
  const records = await listReplays(system)
  const interrupted = records.find((one) => one.name === name && one.ended === undefined)
  const walk: SendContext['walk'] = (...walking) => walkNamed(...walking, keys)
  // The events are known, so a warning about older rows that have expired does not apply.
  const startRepair = async () =>
    consumer && missing
      ? chooseMissing(system, consumer, { ...options, from: system.clock.now() }, unchecked)
      : undefined

  const planned: PlannedDelivery[] = []
  const notice = ({ event, ...chosen }: ChosenDelivery): void =>
    void planned.push({ ...chosen, ...identityOf(event), key: { pk: event.pk, sk: event.sk }, first: event.first })
  const repair = await startRepair()
  const choose =
    consumer && chooseNamed(consumer, options, { round: interrupted?.round, chooseMissing: repair?.choose, notice })
  const planning = dryRun ? options : { ...options, dryRun: true, onSent: () => {} }
  const plan = await sendAll(system, planning, { ...target, choose, walk })

  const others = records.filter((one) => one.name !== name)
  const maxGroups = target.observer?.maxGroups
  const doubts = repair?.doubts()
  const warnings = [
    ...(consumer && !options.withEvents ? withEventsAdvice(consumer, planned) : []),
    ...(plan.warnings ?? []),
    ...(doubts?.warnings ?? []),
    ...(consumer && plan.whole ? await namedWarnings(system, consumer, options, { planned, others }, maxGroups) : []),
  ]

  const finish = (summary: ReplaySummary): ReplaySummary => ({
    ...withAbsent(summary, refs, places, handlers),
    ...omitUndefined({ warnings: undefinedIfEmpty(warnings) }),
    ...(doubts?.mayBeLost && { mayBeLost: true }),
  })

  if (entry === undefined) return finish(plan)
  for (const warning of warnings) options.onWarning?.(warning)
  if (consumer && !missing && !signal?.aborted) options.onCounted?.(plan.repeated ?? 0)
  if (signal?.aborted) return finish({ replayed: 0, left: 0, whole: false })

  // Another computer's clock may have been ahead when it started an earlier replay.
  const least = again ? Math.max(0, ...planned.map(({ own }) => (own?.round ?? 0) + 1)) : 0
  const marks = [...new Set(planned.flatMap(({ key }) => (isOrderedKey(key) ? rowKeyHash(key) : [])))]
  const record = await beginReplay(
    system,
    { name, entry, again: true, command: commandOf(options), named: { handlers, marks } },
    { round: Math.max(system.clock.now(), least) },
  )

  const chooseNow: ChooseHandlers | undefined =
    consumer && chooseNamed(consumer, options, { round: record.round, chooseMissing: (await startRepair())?.choose })
  // The name is part of the SQS deduplication id. It must be new, or SQS would drop a resend just after a purge.
  const thisRun = { ...record, name: `${name} ${system.clock.id()}` }
  const summary = await sendAll(system, options, { ...target, choose: chooseNow, walk, record: thisRun })
  if (summary.whole) await endReplay(system, record)

  const result = finish({ ...summary, round: record.round })
  const isPartial = result.whole && result.replayed > 0 && result.events?.some(({ outcome }) => outcome === 'left')
  return again && isPartial ? { ...result, warnings: [ONLY_THE_REST, ...warnings] } : result
}

function groupsAmong(keys: readonly RowKey[]): readonly { readonly source: string; readonly group: string }[] {
  return [...new Map(keys.map((key) => [key.pk, rowNames(key)])).values()].flatMap((names) =>
    names !== undefined && 'group' in names ? { source: names.source, group: names.group } : [],
  )
}

/** Adds the names that have no outbox row to a summary. */
function withAbsent(
  summary: ReplaySummary,
  refs: readonly EventRef[],
  places: readonly RowLocation[],
  handlers: readonly string[],
): ReplaySummary {
  const leftBecause = { ...summary.leftBecause }
  const absent = refs.flatMap((ref, n): readonly ListedEvent[] => {
    const because = places[n]
    if (typeof because !== 'string') return []
    leftBecause[because] = (leftBecause[because] ?? 0) + 1
    return [{ ...('id' in ref ? { id: ref.id } : namesOf(ref)), handlers, outcome: 'left', because }]
  })

  const left = summary.left + absent.length
  return { ...summary, left, ...(left > 0 && { leftBecause }), events: [...(summary.events ?? []), ...absent] }
}
