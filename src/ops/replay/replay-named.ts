import { keyOf, type RowImage } from '../../table/read-row.ts'
import { isOrderedKey, keyText, type RowKey, rowNames } from '../../table/row.ts'
import type { EventRef } from '../find/find-event.ts'
import { findRows, type RowLocation } from '../find/find-rows.ts'
import { type HistoryEntry, historyEntry } from '../row-summary.ts'
import { identityOf } from '../store/row-event.ts'
import { namesOf } from '../stored-messages/dead-item.ts'
import type { CheckedSystem } from '../system.ts'
import { checkNoHeldGroups } from './check-held-groups.ts'
import { type ChosenDelivery, chooseNamed } from './choose-named.ts'
import { beginReplay, endReplay, listReplays, type ReplayRecord } from './dynamo-replay-record.ts'
import { chooseMissing, type MissingCheck } from './find-missing.ts'
import { namedWarnings, type PlannedDelivery, rowKeyHash } from './named-warnings.ts'
import type { ListedEvent, ObservedSummary, ReplaySummary } from './replay-summary.ts'
import { readEventList } from './selection/event-list.ts'
import { checkpointKey, type ReplayOptions } from './selection/replay-options.ts'
import { fitsReplay } from './selection/select-row.ts'
import { type SendContext, sendAll } from './send-all.ts'
import { commandOf } from './unfinished.ts'
import { walkNamed } from './walk-named.ts'
import { withEventsAdvice } from './warnings/follow-ups.ts'
import { plainWarnings, type ReplayWarning } from './warnings/kinds.ts'

/*
 * A replay of the events that the operator has named in `options.events`:
 *
 *   1. Find the outbox row for each name.
 *   2. Plan: choose the handlers for each row without sending, and collect the warnings. A dry run ends here.
 *   3. Report the warnings, so that the caller can still abort.
 *   4. Store a record of the replay, and send. This reads the rows and chooses the handlers afresh, so an event that
 *      has failed or was erased since step 2 is left out.
 */

type Target = Pick<SendContext, 'consumer' | 'relays' | 'unchecked' | 'observer'>

/** What steps 2 and 4 work on. `keys` are those of the outbox rows that were found, each once. */
type NamedReplay = {
  readonly system: CheckedSystem
  readonly options: ReplayOptions
  readonly target: Target
  readonly keys: readonly RowKey[]
  /** The name of the replay's record. The same options give the same name, so a rerun finds the record. */
  readonly recordName: string
}

type Plan = {
  /** What a dry run would report. */
  readonly summary: ReplaySummary
  /** One entry for each event and handler that would be sent. */
  readonly planned: readonly PlannedDelivery[]
  readonly warnings: readonly ReplayWarning[]
  /** With `missing`: whether events may be lost that this replay cannot resend. */
  readonly mayBeLost: boolean
}

const ABORTED: ReplaySummary = { replayed: 0, left: 0, whole: false }

const ONLY_THE_REST =
  'Repeat only the names that were left out, for the handlers that did not get them. The others were sent, and --again would run them once more.'

/** Replays the events that `options.events` names. The result lists each of them with its outcome. */
export async function replayNamed(
  system: CheckedSystem,
  options: ReplayOptions,
  target: Target,
): Promise<ObservedSummary> {
  const { consumer, unchecked } = target
  const { handlers = [], missing, again, dryRun, signal, by, reason } = options
  // This checks `by` and `reason`, so it comes before the first read.
  const entry = dryRun ? undefined : historyEntry('replay', { by, reason, at: system.clock.now() })

  const refs = readEventList(options.events ?? [])
  const locations = await findRows(system, refs, { ...options, unchecked }, consumer && { consumer, handlers })
  if (signal?.aborted) return { ...ABORTED, warnings: [] }
  const keys = distinctKeys(locations)
  if (consumer && !missing) await checkNoHeldGroups(system, consumer, options, groupsAmong(keys))

  const replay: NamedReplay = { system, options, target, keys, recordName: checkpointKey(options) }
  const plan = await planReplay(replay)
  const resultOf = (summary: ReplaySummary): ObservedSummary => ({
    ...withAbsent(summary, refs, locations, handlers),
    warnings: plan.warnings,
    ...(plan.mayBeLost && { mayBeLost: true }),
  })
  // Only a dry run has no history entry.
  if (entry === undefined) return resultOf(plan.summary)

  for (const { text } of plan.warnings) options.onWarning?.(text)
  if (consumer && !missing && !signal?.aborted) options.onCounted?.(plan.summary.repeated ?? 0)
  if (signal?.aborted) return resultOf(ABORTED)

  const record = await storeRecord(replay, plan, entry)
  const result = resultOf(await sendRecorded(replay, record))
  return again && isPartlySent(result) ? { ...result, warnings: [{ text: ONLY_THE_REST }, ...plan.warnings] } : result
}

/** Step 2. It changes nothing. */
async function planReplay(replay: NamedReplay): Promise<Plan> {
  const { system, options, target, recordName } = replay
  const { consumer, observer } = target

  const records = await listReplays(system)
  const interrupted = records.find(({ name, ended }) => name === recordName && ended === undefined)
  const others = records.filter(({ name }) => name !== recordName)

  const planned: PlannedDelivery[] = []
  const missingCheck = await startMissingCheck(replay)
  const choose =
    consumer &&
    chooseNamed(consumer, options, {
      round: interrupted?.round,
      chooseMissing: missingCheck?.choose,
      notice: (chosen) => planned.push(withoutData(chosen)),
    })
  const dryOptions = options.dryRun ? options : { ...options, dryRun: true, onSent: () => {} }
  const summary = await sendAll(system, dryOptions, { ...target, choose, walk: walkOver(replay) })

  const doubts = missingCheck?.doubts(observer?.maxGroups)
  const warnings = [
    ...(consumer && !options.withEvents ? withEventsAdvice(consumer, planned) : []),
    ...plainWarnings(summary.warnings),
    ...plainWarnings(doubts?.warnings),
  ]
  if (consumer && summary.whole) {
    const texts = await namedWarnings(system, consumer, options, { planned, others }, observer?.maxGroups)
    warnings.push(...plainWarnings(texts))
  }
  return { summary, planned, warnings, mayBeLost: doubts?.mayBeLost ?? false }
}

/** Creates the replay's record, or returns that of an interrupted run, so that this run continues in the same round. */
function storeRecord(replay: NamedReplay, { planned }: Plan, entry: HistoryEntry): Promise<ReplayRecord> {
  const { system, options, recordName } = replay
  const { handlers = [] } = options

  // The round is the current time. To run the events again, it must also be above their rows' rounds, which may come
  // from a computer whose clock was ahead.
  const lowestRound = options.again ? Math.max(0, ...planned.map(({ own }) => (own?.round ?? 0) + 1)) : 0
  const round = Math.max(system.clock.now(), lowestRound)

  // Later replays compare their events with these hashes, to warn about the order within a group.
  const marks = [...new Set(planned.flatMap(({ key }) => (isOrderedKey(key) ? rowKeyHash(key) : [])))]

  // `again: true` replaces a finished record, whatever `options.again` says. The ledger decides which events run again.
  const request = { name: recordName, entry, again: true, command: commandOf(options), named: { handlers, marks } }
  return beginReplay(system, request, { round })
}

/** Sends the events, and ends the record if all of them were visited. */
async function sendRecorded(replay: NamedReplay, record: ReplayRecord): Promise<ReplaySummary> {
  const { system, options, target, recordName } = replay
  const { consumer } = target
  const { round } = record

  const missingCheck = await startMissingCheck(replay)
  const choose = consumer && chooseNamed(consumer, options, { round, chooseMissing: missingCheck?.choose })
  // The name is part of the SQS deduplication id. It must be new, or SQS would drop a resend just after a purge.
  const thisRun = { ...record, name: `${recordName} ${system.clock.id()}` }
  const summary = await sendAll(system, options, { ...target, choose, walk: walkOver(replay), record: thisRun })

  if (summary.whole) await endReplay(system, record)
  return { ...summary, round }
}

/** With `missing`, prepares to find the handlers that have not finished an event. Each pass needs its own check. */
async function startMissingCheck({ system, options, target, keys }: NamedReplay): Promise<MissingCheck | undefined> {
  const { consumer, relays, unchecked } = target
  if (consumer === undefined || !options.missing) return undefined

  const named = new Set(keys.map(keyText))
  const covers = (image: RowImage): boolean => {
    const key = keyOf(image)
    return key !== undefined && named.has(keyText(key)) && fitsReplay(image, options)
  }
  // `from` turns off the warning about older rows that have expired, which does not apply to named events.
  return chooseMissing(system, { ...options, from: system.clock.now() }, { consumer, relays, unchecked, covers })
}

function walkOver({ keys }: NamedReplay): NonNullable<SendContext['walk']> {
  return (system, options, walk) => walkNamed(system, options, walk, keys)
}

function withoutData({ event, ...chosen }: ChosenDelivery): PlannedDelivery {
  return { ...chosen, ...identityOf(event), key: { pk: event.pk, sk: event.sk }, first: event.first }
}

/** Whether the replay ran to its end, but sent only some of the events. */
function isPartlySent({ whole, replayed, events = [] }: ObservedSummary): boolean {
  return whole && replayed > 0 && events.some(({ outcome }) => outcome === 'left')
}

/** A location is a row's key, or a string that says why there is no row. Several names can lead to the same row. */
function distinctKeys(locations: readonly RowLocation[]): readonly RowKey[] {
  const keys = locations.filter((location) => typeof location !== 'string')
  return [...new Map(keys.map((key) => [keyText(key), key])).values()]
}

function groupsAmong(keys: readonly RowKey[]): readonly { readonly source: string; readonly group: string }[] {
  return [...new Map(keys.map((key) => [key.pk, rowNames(key)])).values()].flatMap((names) =>
    names !== undefined && 'group' in names ? { source: names.source, group: names.group } : [],
  )
}

/** Adds the names that have no outbox row to a summary. `locations` has one entry for each of `refs`. */
function withAbsent(
  summary: ReplaySummary,
  refs: readonly EventRef[],
  locations: readonly RowLocation[],
  handlers: readonly string[],
): ReplaySummary {
  const leftBecause = { ...summary.leftBecause }
  const absent: ListedEvent[] = []
  for (const [n, ref] of refs.entries()) {
    const because = locations[n]
    if (typeof because !== 'string') continue
    leftBecause[because] = (leftBecause[because] ?? 0) + 1
    absent.push({ ...('id' in ref ? { id: ref.id } : namesOf(ref)), handlers, outcome: 'left', because })
  }

  const left = summary.left + absent.length
  return { ...summary, left, ...(left > 0 && { leftBecause }), events: [...(summary.events ?? []), ...absent] }
}
