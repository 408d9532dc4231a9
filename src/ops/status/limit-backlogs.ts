import { omitUndefined } from '../../base/members.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import type { DeclaredLimit, Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import type { QueueDepth, QueueTimes } from '../store/sqs-queues.ts'
import type { Wiring } from '../wiring/wiring.ts'
import type { Failures, GetWaitingEvents } from './failures.ts'
import type { OpenEvent } from './open-events.ts'
import type { PendingKind } from './pending-kinds.ts'
import type { PlannedWaits } from './planned.ts'

/*
 * Which rate limit does each handler have now, and which events wait for it? Two sources tell, and they disagree for a
 * while after a deployment has changed a limit:
 *
 * - A consumer's manifest *declares* the current limits of its handlers.
 * - Each waiting event stores the limit under which it got its turn. A `PlannedWaits`, here called `waits`, summarizes
 *   the events of one handler and one such limit.
 *
 * The result is a list of *backlogs*, each for one handler and one current limit:
 *
 *   1. Each declared limit has a backlog, even if no event waits.
 *   2. Waiting events join a declared backlog of their handler, even if their limit has since been changed or renamed.
 *   3. If the handler declares none, they form one backlog per limit name, at the rate that an event has met last.
 */

/** A consumer's queue. `planned` summarizes the waiting events of the handlers that read it. */
export type Queue = QueueDepth & Partial<QueueTimes> & { readonly planned?: readonly PlannedWaits[] }

/** What `status` has read so far. */
export type BacklogContext = {
  readonly facts: Failures & {
    readonly at: number
    readonly pending: { readonly capped: boolean }
    readonly pauses: readonly { readonly name: string }[]
    readonly workers: readonly { readonly source: string; readonly count: number }[]
  }
  readonly wiring: Wiring
  /** The queues that are not empty. */
  readonly queues: readonly Queue[]
  readonly waitingOf: GetWaitingEvents
  readonly pendingKinds: readonly PendingKind[]
}

type HandlerLimit = { readonly name: string; readonly limit: Rate }

export type LimitBacklog = HandlerLimit & {
  /** The summary of `waiting` and `stale` together. Absent if no event waits. */
  readonly waits?: PlannedWaits
  /** The events that have got their turn under this limit. */
  readonly waiting: readonly OpenEvent[]
  /** The events that got their turn before the limit was changed. Each will get a new one. */
  readonly stale: readonly OpenEvent[]
  /** The limit's entry in the manifest. Without one, `types`, `manifest` and `ledger` are absent too. */
  readonly declared?: DeclaredLimit
  /** The event types that the handler takes under this limit. */
  readonly types?: readonly string[]
  readonly manifest?: Manifest
  readonly ledger?: LedgerTable
  /** Undefined for a worker, and if the queue is empty or unknown. */
  readonly queue: Queue | undefined
}

/** Returns one backlog for each handler and its current rate limit, sorted by handler. */
export function findLimitBacklogs(context: BacklogContext): readonly LimitBacklog[] {
  const backlogs = declaredBacklogs(context)

  // Newest first, because the first summary of an undeclared limit sets the rate of its backlog.
  for (const waits of newestWaitsFirst(context)) {
    const { name, limit } = waits
    // These events wait for their next page of work, and not for a rate limit.
    if (limit === undefined) continue

    const existing = backlogToJoin(backlogs, waits)
    if (existing === undefined) {
      const empty = { name, limit, waiting: [], stale: [], queue: undefined }
      backlogs.push(withWaits(empty, waits, context))
    } else {
      backlogs[backlogs.indexOf(existing)] = withWaits(existing, waits, context)
    }
  }

  return backlogs.sort((a, b) => a.name.localeCompare(b.name))
}

/** Returns a backlog without events for each declared limit. */
function declaredBacklogs({ wiring, queues }: BacklogContext): LimitBacklog[] {
  const backlogs = new Map<string, LimitBacklog>()
  for (const { lastRun: manifest, ledger, queueUrl } of [...wiring.consumers, ...workersOf(wiring)]) {
    const queue = queues.find((one) => one.queueUrl === queueUrl)
    const origin = omitUndefined({ manifest, ledger })

    for (const declared of manifest?.limits ?? []) {
      const { handler: name, limit } = declared
      const key = `${name} ${limit.name} ${limit.runs} ${limit.perSeconds}`
      // Merge the event types, because several handlers can share one name and subscribe to different types.
      const types = [...(backlogs.get(key)?.types ?? []), ...declared.types]
      backlogs.set(key, { name, limit, declared, types, queue, waiting: [], stale: [], ...origin })
    }
  }
  return [...backlogs.values()]
}

/** `lastRun` is the manifest of the version that has run last. */
type Worker = {
  readonly lastRun: Manifest | undefined
  readonly ledger: LedgerTable | undefined
  readonly queueUrl: undefined
}

/** Returns the workers in the shape of consumers. A manifest without a queue is a worker's. */
function workersOf(wiring: Wiring): readonly Worker[] {
  const manifests = wiring.others.filter(({ queueUrl }) => queueUrl === undefined)
  const versionsByWorker = Map.groupBy(manifests, ({ name }) => name)
  return Array.from(versionsByWorker.values(), ([lastRun]) => ({
    lastRun,
    ledger: lastRun?.ledger,
    queueUrl: undefined,
  }))
}

function newestWaitsFirst({ facts, waitingOf }: BacklogContext): readonly PlannedWaits[] {
  const lastChange = (waits: PlannedWaits): number => Math.max(...waitingOf(waits).map(({ row }) => row.changed))
  return (facts.planned ?? []).toSorted((a, b) => lastChange(b) - lastChange(a))
}

/** Applies rules 2 and 3. Returns undefined if the events need a new backlog. */
function backlogToJoin(backlogs: readonly LimitBacklog[], waits: PlannedWaits): LimitBacklog | undefined {
  const closest = limitBacklogOf(backlogs, waits)
  if (closest === undefined) return undefined
  return closest.declared !== undefined || closest.limit.name === waits.limit?.name ? closest : undefined
}

/** Returns the backlog with the events of `waits` added. */
function withWaits(backlog: LimitBacklog, waits: PlannedWaits, { queues, waitingOf }: BacklogContext): LimitBacklog {
  const events = waitingOf(waits)
  const isCurrent = isSameRate(backlog.limit, waits.limit)
  return {
    ...backlog,
    waits: joinWaits(waits, backlog.waits ? [backlog.waits] : [], backlog.limit),
    waiting: isCurrent ? [...backlog.waiting, ...events] : backlog.waiting,
    stale: isCurrent ? backlog.stale : [...backlog.stale, ...events],
    queue: queues.find((queue) => queue.planned?.includes(waits)),
  }
}

/**
 * Finds the handler's backlog that fits waiting events best: the one with their exact limit, or else with their limit's
 * name, or else its first. Returns undefined if it has none, or if the events do not wait for a rate limit.
 */
export function limitBacklogOf<One extends HandlerLimit>(
  backlogs: readonly One[],
  { name, limit }: PlannedWaits,
): One | undefined {
  if (limit === undefined) return undefined
  const ofHandler = backlogs.filter((backlog) => backlog.name === name)
  return (
    ofHandler.find((backlog) => isSameRate(backlog.limit, limit)) ??
    ofHandler.find((backlog) => backlog.limit.name === limit.name) ??
    ofHandler[0]
  )
}

/** Joins the summaries for a handler's old and new limit. The example and the failures come only from `first`. */
export function joinWaits(first: PlannedWaits, others: readonly PlannedWaits[], limit: Rate): PlannedWaits {
  const all = [first, ...others]
  return {
    ...first,
    limit,
    count: all.reduce((sum, { count }) => sum + count, 0),
    late: all.reduce((sum, { late }) => sum + late, 0),
    since: Math.min(...all.map(({ since }) => since)),
    nextAt: Math.min(...all.map(({ nextAt }) => nextAt)),
    lastAt: Math.max(...all.map(({ lastAt }) => lastAt)),
    ...(all.some(({ capped }) => capped) && { capped: true }),
  }
}

/** Whether two backlogs take their turns from one limit at the same rate. A backlog shares turns with itself. */
export function sharesTurns(a: LimitBacklog, b: LimitBacklog): boolean {
  return a === b || (isSameRate(a.limit, b.limit) && haveSameLedger(a, b))
}

/** A limit is shared only within one ledger. If a ledger is unknown, a common queue shows that it is the same. */
function haveSameLedger(a: LimitBacklog, b: LimitBacklog): boolean {
  if (a.ledger !== undefined && b.ledger !== undefined) return a.ledger.tableName === b.ledger.tableName
  return a.queue !== undefined && a.queue === b.queue
}

const isSameRate = (a: Rate, b: Rate | undefined): boolean =>
  a.name === b?.name && a.runs === b.runs && a.perSeconds === b.perSeconds
