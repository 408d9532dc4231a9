import { isFifo, omitUndefined } from '../../base/options.ts'
import { forEachConcurrently } from '../../base/pool.ts'
import { WAITING_PART } from '../../consumer/retention.ts'
import type { LedgerTable } from '../../ledger/format/items.ts'
import type { Rate } from '../../ledger/format/ledger-row.ts'
import { lastDue } from '../../ledger/format/state.ts'
import type { DeclaredLimit, Manifest } from '../../ledger/manifests/dynamo-manifests.ts'
import { intervalOf } from '../../ledger/rate-limits/dynamo-limits.ts'
import { rowKey } from '../../table/row.ts'
import type { Backlog } from '../limit-words.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import type { QueueDepth, QueueTimes } from '../store/sqs-queues.ts'
import { type CheckedSystem, covers } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { Wiring } from '../wiring/wiring.ts'
import type { Failures, WaitingOf } from './failures.ts'
import { readStarvedSince } from './missed-turns.ts'
import type { OpenEvent } from './open-events.ts'
import type { PendingKind } from './pending-kinds.ts'
import type { PlannedWaits } from './planned.ts'

/** A handler with a rate limit, and its backlog. */
export type LimitStatus = Backlog & {
  readonly name: string
  readonly limit: Rate
  /**
   * How long an event can wait in the queue before it becomes a dead letter, in milliseconds. Absent for workers and
   * empty queues.
   */
  readonly givenUpAfterMs?: number
  /**
   * A lower bound on the number of events that will become dead letters before the rate limit lets them run. Absent if
   * none is known.
   */
  readonly tooLate?: number
  /**
   * Another handler that shares this rate limit (same name and ledger) but configures a higher rate, so it can starve
   * this handler. Absent if there is none.
   */
  readonly faster?: { readonly name: string; readonly limit: Rate }
  /**
   * Since when the handler in `faster` has been using up the shared rate limit, so that this handler cannot run. In
   * epoch milliseconds. Absent until that has lasted ten minutes.
   */
  readonly starvedSince?: number
}

type Queue = QueueDepth & Partial<QueueTimes> & { readonly planned?: readonly PlannedWaits[] }

type Known = {
  readonly facts: Failures & {
    readonly at: number
    readonly pending: { readonly capped: boolean }
    readonly pauses: readonly { readonly name: string }[]
    readonly workers: readonly { readonly source: string; readonly count: number }[]
  }
  readonly wiring: Wiring
  /** The queues that are not empty. */
  readonly queues: readonly Queue[]
  readonly waitingOf: WaitingOf
  readonly pendingKinds: readonly PendingKind[]
}

/**
 * One handler's rate limit and backlog, from up to two sources. `waits` summarizes the ledger rows of its waiting
 * events. `declared` is the rate limit setting that its consumer has recorded in the ledger.
 */
type Line = Pick<LimitStatus, 'name' | 'limit'> & {
  readonly waits?: PlannedWaits
  readonly declared?: DeclaredLimit
  readonly types?: readonly string[]
  readonly manifest?: Manifest
  readonly ledger?: LedgerTable
  readonly queue: Queue | undefined
}

/**
 * For each rate limit, reports the size of its backlog, when it will be drained, and how many events will wait too long
 * and become dead letters.
 */
export function readLimits(system: CheckedSystem, known: Known): Promise<readonly LimitStatus[]> {
  const lines = findLines(known)
  return Promise.all(lines.map((line) => readLine(system, line, findFaster(line, lines), known)))
}

/**
 * Finds a handler that shares this rate limit but configures a higher rate. Only currently deployed limits are
 * compared, because waiting events still carry the old rate for a few minutes after a deployment.
 */
function findFaster({ ledger, limit }: Line, lines: readonly Line[]): LimitStatus['faster'] {
  if (ledger === undefined) return undefined
  const sharing = lines.filter(
    (other) => other.ledger?.tableName === ledger.tableName && other.limit.name === limit.name,
  )
  const faster = sharing.find((other) => intervalOf(other.limit) < intervalOf(limit))
  return faster && { name: faster.name, limit: faster.limit }
}

function findLines({ facts: { planned = [] }, wiring, queues }: Known): readonly Line[] {
  const workers = wiring.others.filter(({ queueUrl }) => queueUrl === undefined)
  const running = [
    ...wiring.consumers,
    ...Array.from(Map.groupBy(workers, ({ name }) => name).values(), ([current]) => ({
      current,
      ledger: current?.ledger,
      queueUrl: undefined,
    })),
  ]
  const lines = new Map<string, Line>()
  const keyOf = (name: string, limit: Rate): string => `${name} ${limit.name} ${limit.runs} ${limit.perSeconds}`
  for (const { current: manifest, ledger, queueUrl } of running)
    for (const declared of manifest?.limits ?? []) {
      const { handler: name, limit } = declared
      const queue = queues.find((one) => one.queueUrl === queueUrl)
      // Merge the event types, because several handlers can share one name and subscribe to different types.
      const types = [...(lines.get(keyOf(name, limit))?.types ?? []), ...declared.types]
      lines.set(keyOf(name, limit), { name, limit, declared, types, queue, ...omitUndefined({ manifest, ledger }) })
    }
  for (const waits of planned) {
    const { name, limit } = waits
    const queue = queues.find((one) => one.planned?.includes(waits))
    if (limit !== undefined)
      lines.set(keyOf(name, limit), { ...lines.get(keyOf(name, limit)), name, limit, waits, queue })
  }
  return [...lines.values()].sort((a, b) => a.name.localeCompare(b.name))
}

async function readLine(
  system: CheckedSystem,
  line: Line,
  faster: LimitStatus['faster'],
  { facts, waitingOf, pendingKinds }: Known,
): Promise<LimitStatus> {
  const { name, limit, waits, queue, ledger } = line
  const waiting = waits === undefined ? [] : waitingOf(waits)
  const queued = countQueued(line, waiting, facts)
  const pending = countPending(line, pendingKinds)
  const backlog = waiting.length + queued + pending
  if (backlog === 0) return { name, limit, backlog, ...omitUndefined({ faster }) }

  const starvedSince = faster && ledger && (await readStarvedSince(ledger, limit, waiting))
  const isPaused = facts.pauses.some((pause) => covers(pause.name, name))
  const stopped: Backlog['stopped'] = isPaused ? 'paused' : waits?.late || starvedSince ? 'late' : undefined
  const lastAt = Math.max(facts.at, waits?.lastAt ?? 0)
  // Estimate when the backlog ends. Normally, the events without a reserved time (`queued`) run after the last reserved
  // time (`lastAt`). If only a sample of the waiting events was read (`capped`), `queued` also includes events with a
  // reserved time. Adding those after `lastAt` would count them twice, so estimate the whole backlog from now instead.
  const endAt = Math.max(
    lastAt,
    waits?.capped ? facts.at + (waiting.length + queued) * intervalOf(limit) : lastAt + queued * intervalOf(limit),
  )
  const givenUpAfterMs = queue?.retentionMs === undefined ? undefined : queue.retentionMs * WAITING_PART
  const tooLate =
    givenUpAfterMs === undefined || waits === undefined
      ? 0
      : await countTooLate(system, line, { waiting, queued, lastAt, endAt, givenUpAfterMs })
  const bound = boundOf(line, queued, pending, facts)
  const end: Pick<Backlog, 'endAt' | 'stopped'> =
    stopped === undefined ? { endAt: Math.round(endAt + pending * intervalOf(limit)) } : { stopped }
  return {
    name,
    limit,
    backlog,
    ...end,
    ...(bound && { bound }),
    ...omitUndefined({
      givenUpAfterMs,
      tooLate: tooLate || undefined,
      pending: pending || undefined,
      faster,
      starvedSince,
    }),
  }
}

function boundOf(line: Line, queued: number, pending: number, facts: Known['facts']): Backlog['bound'] {
  if ((pending > 0 && facts.pending.capped) || (queued === 0 && line.waits?.capped)) return 'at least'
  // The count may be too high. Pending outbox events may already be in the queue or be routed elsewhere, and queued
  // events may not fall under this rate limit.
  return pending > 0 || (queued > 0 && !needAllTurns(line)) ? 'at most' : undefined
}

/**
 * Counts the pending outbox events that the relay may still send to this handler. Returns 0 for workers, which do not
 * use the relay.
 */
function countPending({ manifest, types, queue }: Line, kinds: readonly PendingKind[]): number {
  if (manifest?.queueUrl === undefined && queue === undefined) return 0
  const mayTake = (type: string): boolean => manifest?.decodeFirst ?? types?.includes(type) ?? true
  return kinds.reduce((sum, { type, count }) => sum + (mayTake(type) ? count : 0), 0)
}

/**
 * Counts the events for which the rate limiter has not reserved a time yet. They are behind another event of their
 * group, or have not been received. They have no ledger rows, so the count comes from the queue depth. For a worker,
 * which has no queue, it comes from the outbox table.
 */
function countQueued({ queue, waits }: Line, waiting: readonly OpenEvent[], { workers }: Known['facts']): number {
  const sources = new Set(waiting.map(({ entry }) => entry.event?.source))
  const rows = workers.reduce((sum, { source, count }) => sum + (sources.has(source) ? count : 0), 0)
  const all = queue === undefined ? rows : queue.visible + queue.inFlight
  return Math.max(0, all - (waits?.count ?? 0))
}

/** Whether every message in the consumer's queue has to wait for this same rate limit. */
function needAllTurns({ declared, manifest, queue }: Line): boolean {
  if (!declared?.isForAll || manifest === undefined || queue === undefined) return false
  const { handlers, ignore, decodeFirst } = manifest
  return (
    !decodeFirst && [...handlers.flatMap(({ types }) => types), ...ignore].every((one) => declared.types.includes(one))
  )
}

type Plan = {
  readonly waiting: readonly OpenEvent[]
  readonly queued: number
  /**
   * The last start time that the rate limiter has reserved for a waiting event. `endAt` is later: it is when the
   * backlog ends if all `queued` events must also pass this rate limit.
   */
  readonly lastAt: number
  readonly endAt: number
  readonly givenUpAfterMs: number
}

/**
 * Counts the events that cannot run under the rate limit before SQS would delete their messages, and will therefore
 * become dead letters. Uncertain cases are not counted, because a nonzero result changes the CLI's exit code.
 */
async function countTooLate(system: CheckedSystem, line: Line, plan: Plan): Promise<number> {
  const { waiting, queued, lastAt, endAt, givenUpAfterMs } = plan
  const withTurn = waiting.filter((one) => lastDue(one.row) > sentAt(one) + givenUpAfterMs).length
  const now = system.clock.now()
  // Checking the events that are still queued is costly, so skip it if the backlog ends soon: within 5% of the time
  // that an event may wait. Only messages that are already old could expire by then, and `status` reports old messages
  // separately.
  if (queued === 0 || !line.declared?.isForAll || endAt - now < givenUpAfterMs / 20) return withTurn
  const heads = isFifo(line.queue?.queueUrl ?? '') ? waiting : []
  const found = (await ifAllowed(readFollowers(system, line.declared, heads), '', new Set())) ?? []
  const others = needAllTurns(line) && !line.waits?.capped ? Math.max(0, queued - found.length) : 0
  // The result must be a lower bound, so assume the best case: the events closest to expiry, the oldest, run first.
  const sent = [...found.sort((a, b) => a - b).slice(-queued), ...Array<number>(others).fill(now)]
  let inTime = 0
  for (const at of sent) if (lastAt + (inTime + 1) * intervalOf(line.limit) <= at + givenUpAfterMs) inTime += 1
  return withTurn + sent.length - inTime
}

/**
 * Returns the latest time at which the event's SQS message can have been sent. After a redrive or replay (`round` above
 * 0), the message is newer than the event's original timestamps, so the ledger row's last update is used instead.
 */
function sentAt({ entry, row }: OpenEvent): number {
  return row.round === 0 ? Math.min(entry.since, entry.sentAt ?? entry.since) : row.changed
}

const MAX_GROUPS = 100
const MAX_FOLLOWERS = 5000
const CONCURRENT_GROUPS = 8

/**
 * Reads the creation times of the events that are queued behind the `waiting` events in their FIFO groups. Only event
 * types that the handler subscribes to are included.
 */
async function readFollowers(
  system: CheckedSystem,
  { types }: DeclaredLimit,
  waiting: readonly OpenEvent[],
): Promise<number[]> {
  const heads = waiting.flatMap(({ entry: { event }, row }) =>
    event?.group === undefined || event.sequence === undefined || row.round > 0
      ? []
      : { source: event.source, group: event.group, sequence: event.sequence },
  )
  const times = new Map<string, number>()
  const ids = new Set(waiting.map(({ entry }) => entry.id))
  let read = 0
  await forEachConcurrently(heads.slice(0, MAX_GROUPS), CONCURRENT_GROUPS, async (head) => {
    for await (const { id, state, type = '', created } of groupRows(system, head, { from: rowKey(head).sk })) {
      if (++read > MAX_FOLLOWERS) return
      if (state === 'relayed' && created !== undefined && types.includes(type) && !ids.has(id)) times.set(id, created)
    }
  })
  return [...times.values()]
}
