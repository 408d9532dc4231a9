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

export type Queue = QueueDepth & Partial<QueueTimes> & { readonly planned?: readonly PlannedWaits[] }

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

/**
 * One handler's rate limit and backlog, from up to two sources. `waits` summarizes the ledger rows of its waiting
 * events. `declared` is the rate limit setting that its consumer has recorded in the ledger.
 */
export type LimitBacklog = HandlerLimit & {
  readonly waits?: PlannedWaits
  /** The events that have reserved a time under this limit. */
  readonly waiting: readonly OpenEvent[]
  /** The events that reserved their time before the limit was changed. Each will reserve a new one. */
  readonly stale: readonly OpenEvent[]
  readonly declared?: DeclaredLimit
  readonly types?: readonly string[]
  readonly manifest?: Manifest
  readonly ledger?: LedgerTable
  readonly queue: Queue | undefined
}

const isSameRate = (a: Rate, b: Rate | undefined): boolean =>
  a.name === b?.name && a.runs === b.runs && a.perSeconds === b.perSeconds

/** Whether two lines take their turns from one limit at the same rate. That is also true for a line and itself. */
export function sharesTurns(a: LimitBacklog, b: LimitBacklog): boolean {
  const isTogether = a.ledger && b.ledger ? a.ledger.tableName === b.ledger.tableName : a.queue && a.queue === b.queue
  return a === b || (isSameRate(a.limit, b.limit) && Boolean(isTogether))
}

/** Finds the backlog that waiting events belong to, even if a deployment has changed or renamed their limit. */
export function limitBacklogOf<One extends HandlerLimit>(
  backlogs: readonly One[],
  { name, limit }: PlannedWaits,
): One | undefined {
  const own = limit === undefined ? [] : backlogs.filter((backlog) => backlog.name === name)
  return (
    own.find((backlog) => isSameRate(backlog.limit, limit)) ??
    own.find((backlog) => backlog.limit.name === limit?.name) ??
    own[0]
  )
}

/** Joins the events that wait under a handler's old and new limit. Failures are taken only from the first. */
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

/** Returns one line for each handler and its current rate limit, sorted by handler. */
export function findLimitBacklogs(context: BacklogContext): readonly LimitBacklog[] {
  const { facts, queues, waitingOf } = context
  const backlogs = declaredBacklogs(context)

  // If no consumer has recorded the handler's limit, take the one that an event has met last.
  const changedOf = (waits: PlannedWaits): number => Math.max(...waitingOf(waits).map(({ row }) => row.changed))
  for (const waits of (facts.planned ?? []).toSorted((a, b) => changedOf(b) - changedOf(a))) {
    const { name, limit } = waits
    if (limit === undefined) continue

    const found = limitBacklogOf(backlogs, waits)
    const isKnown = found !== undefined && (found.declared !== undefined || found.limit.name === limit.name)
    const backlog: LimitBacklog = isKnown ? found : { name, limit, waiting: [], stale: [], queue: undefined }
    const { waits: earlier = [] } = backlog
    const list = isSameRate(backlog.limit, limit) ? 'waiting' : 'stale'
    backlogs[isKnown ? backlogs.indexOf(found) : backlogs.length] = {
      ...backlog,
      waits: joinWaits(waits, [earlier].flat(), backlog.limit),
      [list]: [...backlog[list], ...waitingOf(waits)],
      queue: queues.find((one) => one.planned?.includes(waits)),
    }
  }

  return backlogs.sort((a, b) => a.name.localeCompare(b.name))
}

function declaredBacklogs({ wiring, queues }: BacklogContext): LimitBacklog[] {
  const workers = wiring.others.filter(({ queueUrl }) => queueUrl === undefined)
  const running = [
    ...wiring.consumers,
    ...Array.from(Map.groupBy(workers, ({ name }) => name).values(), ([lastRun]) => ({
      lastRun,
      ledger: lastRun?.ledger,
      queueUrl: undefined,
    })),
  ]

  const backlogs = new Map<string, LimitBacklog>()
  for (const { lastRun: manifest, ledger, queueUrl } of running)
    for (const declared of manifest?.limits ?? []) {
      const { handler: name, limit } = declared
      const key = `${name} ${limit.name} ${limit.runs} ${limit.perSeconds}`
      const queue = queues.find((one) => one.queueUrl === queueUrl)
      // Merge the event types, because several handlers can share one name and subscribe to different types.
      const types = [...(backlogs.get(key)?.types ?? []), ...declared.types]
      const found = omitUndefined({ manifest, ledger })
      backlogs.set(key, { name, limit, declared, types, queue, waiting: [], stale: [], ...found })
    }

  return [...backlogs.values()]
}
