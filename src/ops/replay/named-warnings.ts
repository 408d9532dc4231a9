import { forEachConcurrently } from '../../base/pool.ts'
import { groupText, shellQuote } from '../../base/words.ts'
import { sha256 } from '../../event/event.ts'
import { keyText, type RowKey, rowNames } from '../../table/row.ts'
import { formatTime, listGroups } from '../format.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { createOtherHandlerWarnings, type OtherRun } from '../stored-messages/other-handlers.ts'
import { createOrderCheck } from '../stored-messages/overtaken.ts'
import type { CheckedSystem } from '../system.ts'
import type { WiredConsumer } from '../wiring/wiring.ts'
import type { ChosenDelivery } from './choose-named.ts'
import type { ListedReplay } from './dynamo-replay-record.ts'
import type { ReplayOptions } from './selection/replay-options.ts'
import { replaysTo } from './unfinished.ts'
import { CONCURRENT_GROUPS } from './walk-table.ts'
import { exampleEventsText } from './warnings/follow-ups.ts'

/** An event that a handler will get, without its data. */
export type PlannedDelivery = Omit<ChosenDelivery, 'event'> & {
  readonly key: RowKey
  readonly id: string
  readonly type: string
  /** The earliest time at which it can have been delivered, in epoch milliseconds. */
  readonly first: number
}

/** The longest time for which SQS keeps a message. */
const QUEUED_MS = 14 * 86_400_000

/** A short hash by which a replay's record remembers an event. */
export const rowKeyHash = (key: RowKey): string => sha256(keyText(key)).slice(0, 12)

/** Finds what can go wrong if the `planned` events are sent. `others` are the records of all other replays. */
export async function namedWarnings(
  system: CheckedSystem,
  consumer: WiredConsumer,
  options: ReplayOptions,
  { planned, others }: { readonly planned: readonly PlannedDelivery[]; readonly others: readonly ListedReplay[] },
  maxGroups?: number,
): Promise<readonly string[]> {
  const { missing, again } = options
  const since = system.clock.now() - QUEUED_MS
  const warnings: (string | false)[] = []

  const byHandler = Map.groupBy(planned, ({ name }) => name)
  const inPlace = new Set<string>()
  for (const [handler, events] of byHandler) {
    // With `again`, an event of an earlier list runs once more, and then in its place.
    const recent = again ? [] : others.filter(({ round, named }) => round > since && named?.handlers.includes(handler))
    const sentBefore = new Set(recent.flatMap(({ named }) => named?.marks ?? []))
    for (const { id, key } of events) if (!sentBefore.has(rowKeyHash(key))) inPlace.add(`${handler} ${id}`)
  }

  for (const [handler, events] of byHandler) {
    const unseen = missing ? [] : events.filter(({ own, first }) => own === undefined && first > since)
    const replayed = again ? events.filter(({ wasReplayed }) => wasReplayed) : []

    warnings.push(
      unseen.length > 0 &&
        `${handler} has not started ${exampleEventsText(unseen)}. If the first delivery is still queued, the handler runs twice. Take such events off the list, and replay them separately with --missing.`,
      replayed.length > 0 &&
        `An earlier replay has already run ${exampleEventsText(replayed)} in ${handler}. With --again, the handler runs once more.`,
      ...(missing ? [] : others.flatMap((other) => unfinishedWarning(other, handler) ?? [])),
      ...(await orderWarnings(system, consumer, events, (run) => inPlace.has(`${run.handler} ${run.id}`), maxGroups)),
    )
  }

  return warnings.filter((text) => text !== false)
}

/**
 * Names the groups in which a later event runs before one of `events`, in their handler or in another one. Only this
 * list's deliveries run in their place, except those of an earlier list, which may still be queued.
 */
async function orderWarnings(
  system: CheckedSystem,
  consumer: WiredConsumer,
  events: readonly PlannedDelivery[],
  runsInPlace: (run: Pick<OtherRun, 'handler' | 'id'>) => boolean,
  maxGroups: number | undefined,
): Promise<readonly string[]> {
  const handler = events[0]?.name ?? ''
  const itemOf = ({ id, type, key }: PlannedDelivery): DeadItem => {
    return { where: 'message', id, handler, type, reason: '', since: 0, ...rowNames(key) }
  }
  const groups = [...Map.groupBy(events, ({ key }) => key.pk).values()].map((group) => {
    const fresh = group.filter(({ id }) => runsInPlace({ handler, id }))
    return (fresh.length > 0 ? fresh : group).map(itemOf)
  })

  const ownLedger = { ...system, consumers: [consumer], ledgerTables: [] }
  const check = createOrderCheck(ownLedger, groups.flat(), undefined, consumer)
  const otherHandlers = createOtherHandlerWarnings()
  const late = { yes: [] as string[], unknown: [] as string[] }
  await forEachConcurrently(groups, CONCURRENT_GROUPS, async ([first]) => {
    if (first === undefined) return
    const { overtaken, ahead } = await check(first)
    const notRepeated = ahead.filter((run) => !runsInPlace(run))
    if (overtaken) late[overtaken].push(groupText(first))
    otherHandlers.add(first, notRepeated)
  })

  return (['yes', 'unknown'] as const)
    .filter((kind) => late[kind].length > 0)
    .map(
      (kind) =>
        `${handler} ${kind === 'yes' ? 'has' : 'may have'} later events in ${listGroups(late[kind], maxGroups)}. They do not run again after the events of this list, so the handler can end with an old state. If all handlers that write its items keep only the latest state, replay the whole group to them instead, with --source and --group.`,
    )
    .concat(otherHandlers.read(maxGroups))
}

/** A record without a command does not tell its handlers. That of `replay --missing` has a space in its name. */
function unfinishedWarning(replay: ListedReplay, handler: string): string | undefined {
  const { name, round, by, ended, named, command } = replay
  if (ended !== undefined || named !== undefined || name.includes(' ')) return undefined
  if (command !== undefined && !replaysTo(replay, handler)) return undefined
  return `The replay that ${shellQuote(by)} began at ${formatTime(round)} is not finished, and ${command === undefined ? 'may include' : 'includes'} ${handler}. When it is resumed, these events can run twice or out of order. If you still need it, finish it first: \`status\` shows how. Do not resume it if it was too wide, or if you have started it over.`
}
