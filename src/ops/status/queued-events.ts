import { forEachConcurrently } from '../../base/pool.ts'
import { isFifo } from '../../base/queue-urls.ts'
import { rowKey } from '../../table/row.ts'
import type { RowSummary } from '../row-summary.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import type { CheckedSystem } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import { consumerPart } from '../wiring/handler-names.ts'
import type { BacklogContext, LimitBacklog, Queue } from './limit-backlogs.ts'
import type { OpenEvent } from './open-events.ts'

/*
 * Counts the events for which the rate limiter has not reserved a time yet. They are behind another event of their
 * group, or have not been received. They have no ledger rows, so the count comes from the queue depth, less the
 * messages that are known to be for other handlers. For a worker, which has no queue, it comes from the outbox table.
 */

export type CountedBacklog = LimitBacklog & {
  /** How many events without a reserved time may be for this handler. */
  readonly queued: number
  /** How many events of its queue have no reserved time, whichever handler they are for. */
  readonly unreserved: number
}

export function countQueued(
  system: CheckedSystem,
  backlogs: readonly LimitBacklog[],
  context: BacklogContext,
): Promise<CountedBacklog[]> {
  const { facts, waitingOf } = context
  const followers = new Map<Queue | undefined, Promise<readonly RowSummary[]>>()

  const count = async (backlog: LimitBacklog): Promise<CountedBacklog> => {
    const { name, queue, types, waits } = backlog
    const own = [...backlog.waiting, ...backlog.stale]
    const sources = new Set(own.map(({ entry }) => entry.event?.source))
    const rows = facts.workers.reduce((sum, { source, count }) => sum + (sources.has(source) ? count : 0), 0)
    const all = queue === undefined ? rows : queue.visible + queue.inFlight

    const planned =
      queue?.planned ?? (facts.planned ?? []).filter((one) => consumerPart(one.name) === consumerPart(name))
    const waiting = planned.flatMap(waitingOf).filter(({ entry }) => queue || sources.has(entry.event?.source))
    // A message that waits for another handler has been received. So this handler has finished it, does not take it,
    // or has a row of its own. Only a sample can miss that row.
    const isSettled = ({ entry }: OpenEvent): boolean =>
      !waits?.capped || types?.includes(entry.event?.type ?? '') === false
    const rest = Math.max(0, all - countIds([...own, ...waiting.filter(isSettled)]))
    const unreserved = Math.max(0, all - countIds(waiting))

    // The same holds for every message in flight of a standard queue, also outside another handler's sample.
    if (queue !== undefined && !isFifo(queue.queueUrl) && !waits?.capped && planned.some(({ capped }) => capped))
      return { ...backlog, queued: Math.min(rest, queue.visible), unreserved }

    const foreign = otherTypes(backlog)
    if (rest === 0 || foreign.length === 0) return { ...backlog, queued: rest, unreserved }

    // This read only lowers an upper bound, so its failure must not fail `status`.
    const reading = followers.get(queue) ?? readFollowers(system, queue, waiting).catch(() => [])
    followers.set(queue, reading)
    const { length } = (await reading).filter(({ type = '' }) => foreign.includes(type))
    return { ...backlog, queued: Math.max(0, rest - length), unreserved }
  }

  return Promise.all(backlogs.map(count))
}

const countIds = (events: readonly OpenEvent[]): number => new Set(events.map(({ entry }) => entry.id)).size

/** The types that only other handlers of the consumer take. */
function otherTypes({ manifest, types = [] }: LimitBacklog): readonly string[] {
  if (manifest === undefined || manifest.decodeFirst) return []
  return manifest.handlers.flatMap((one) => one.types).filter((type) => !types.includes(type))
}

/**
 * Counts the turns that the queued events of these handlers need at most. A message of an unknown type counts for
 * each handler of its queue, but needs a turn only for those that take its type.
 */
export function queuedTurns(backlogs: readonly CountedBacklog[]): number {
  const queues = Map.groupBy(backlogs, ({ queue, name }) => queue ?? consumerPart(name)).values()
  return Array.from(queues, (own) => {
    const takers = (type: string): number => own.filter(({ types }) => types?.includes(type)).length
    const perMessage = Math.max(1, ...own.flatMap(({ types = [] }) => types).map(takers))
    const messages = Math.max(...own.map(({ queued, unreserved }) => Math.max(queued, unreserved)))
    const forAll = own.reduce((sum, { queued }) => sum + queued, 0)
    return Math.min(forAll, messages * perMessage)
  }).reduce((sum, turns) => sum + turns, 0)
}

const MAX_GROUPS = 100
const MAX_FOLLOWERS = 5000
const CONCURRENT_GROUPS = 8

/**
 * Reads the events that were sent after the `waiting` events in their FIFO groups, and so are queued behind them. The
 * result may be incomplete, and is empty if IAM denies the read.
 */
export async function readFollowers(
  system: CheckedSystem,
  queue: Queue | undefined,
  waiting: readonly OpenEvent[],
): Promise<readonly RowSummary[]> {
  if (!isFifo(queue?.queueUrl ?? '')) return []

  const heads = waiting.flatMap(({ entry: { event }, row }) =>
    event?.group === undefined || event.sequence === undefined || row.round > 0
      ? []
      : { source: event.source, group: event.group, sequence: event.sequence },
  )

  const rows = new Map<string, RowSummary>()
  const ids = new Set(waiting.map(({ entry }) => entry.id))
  let read = 0
  const reading = forEachConcurrently(heads.slice(0, MAX_GROUPS), CONCURRENT_GROUPS, async (head) => {
    for await (const row of groupRows(system, head, { from: rowKey(head).sk })) {
      if (++read > MAX_FOLLOWERS) return
      if (row.state === 'relayed' && !ids.has(row.id)) rows.set(row.id, row)
    }
  })
  await ifAllowed(reading, '', new Set())

  return [...rows.values()]
}
