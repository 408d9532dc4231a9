import { forEachConcurrently } from '../../base/pool.ts'
import { sha256 } from '../../event/event.ts'
import { keyText, type RowKey, rowNames } from '../../table/row.ts'
import { formatTime, groupText, shellQuote } from '../format.ts'
import type { DeadItem } from '../stored-messages/dead-item.ts'
import { createOrderCheck } from '../stored-messages/overtaken.ts'
import type { CheckedSystem } from '../system.ts'
import { typesOfHandler } from '../wiring/handler-names.ts'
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
): Promise<readonly string[]> {
  const { missing, again } = options
  const since = system.clock.now() - QUEUED_MS
  const warnings: (string | false)[] = []

  for (const [handler, events] of Map.groupBy(planned, ({ name }) => name)) {
    // With `again`, an event of an earlier list runs once more, and then in its place.
    const recent = again ? [] : others.filter(({ round, named }) => round > since && named?.handlers.includes(handler))
    const sentBefore = new Set(recent.flatMap(({ named }) => named?.marks ?? []))
    const unseen = missing ? [] : events.filter(({ own, first }) => own === undefined && first > since)
    const replayed = again ? events.filter(({ wasReplayed }) => wasReplayed) : []

    warnings.push(
      unseen.length > 0 &&
        `${handler} has not started ${exampleEventsText(unseen)}. If the first delivery is still queued, the handler runs twice. Take such events off the list, and replay them separately with --missing.`,
      replayed.length > 0 &&
        `An earlier replay has already run ${exampleEventsText(replayed)} in ${handler}. With --again, the handler runs once more.`,
      ...(missing ? [] : others.flatMap((other) => unfinishedWarning(other, handler) ?? [])),
      ...(await orderWarnings(system, consumer, events, sentBefore)),
    )
  }

  return warnings.filter((text) => text !== false)
}

/**
 * Names the groups in which a later event of the handler runs before one of `events`. That includes an event of an
 * earlier list (`sentBefore`), which may still be queued.
 */
async function orderWarnings(
  system: CheckedSystem,
  consumer: WiredConsumer,
  events: readonly PlannedDelivery[],
  sentBefore: ReadonlySet<string>,
): Promise<readonly string[]> {
  const handler = events[0]?.name ?? ''
  const itemOf = ({ id, type, key }: PlannedDelivery): DeadItem => {
    return { where: 'message', id, handler, type, reason: '', since: 0, ...rowNames(key) }
  }
  const groups = [...Map.groupBy(events, ({ key }) => key.pk).values()].map((group) => {
    const fresh = group.filter(({ key }) => !sentBefore.has(rowKeyHash(key)))
    return (fresh.length > 0 ? fresh : group).map(itemOf)
  })

  const ownLedger = { ...system, consumers: [consumer], ledgerTables: [] }
  const check = createOrderCheck(ownLedger, groups.flat(), undefined, typesOfHandler(consumer, handler))
  const late = { yes: [] as string[], unknown: [] as string[] }
  await forEachConcurrently(groups, CONCURRENT_GROUPS, async ([first]) => {
    const overtaken = first && (await check(first))
    if (first && overtaken) late[overtaken].push(groupText(first))
  })

  return (['yes', 'unknown'] as const)
    .filter((kind) => late[kind].length > 0)
    .map(
      (kind) =>
        `${handler} ${kind === 'yes' ? 'has' : 'may have'} later events in ${late[kind].sort().join(', ')}. They do not run again after the events of this list, so the handler can end with an old state. If it keeps only the latest state, replay the whole group instead, with --source and --group.`,
    )
}

/** A record without a command does not tell its handlers. That of `replay --missing` has a space in its name. */
function unfinishedWarning(replay: ListedReplay, handler: string): string | undefined {
  const { name, round, by, ended, named, command } = replay
  if (ended !== undefined || named !== undefined || name.includes(' ')) return undefined
  if (command !== undefined && !replaysTo(replay, handler)) return undefined
  return `The replay that ${shellQuote(by)} began at ${formatTime(round)} is not finished, and ${command === undefined ? 'may include' : 'includes'} ${handler}. When it is resumed, these events can run twice or out of order. If you still need it, finish it first: \`status\` shows how. Do not resume it if it was too wide, or if you have started it over.`
}
