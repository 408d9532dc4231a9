import { given, isFifo } from '../../base/options.ts'
import { eachAtOnce } from '../../base/pool.ts'
import { WAITING_PART } from '../../consumer/retention.ts'
import { stepOf } from '../../ledger/dynamo-limits.ts'
import type { DeclaredLimit, Manifest } from '../../ledger/dynamo-manifests.ts'
import type { Rate } from '../../ledger/ledger-row.ts'
import { lastDue } from '../../ledger/state.ts'
import { rowKey } from '../../table/row.ts'
import type { Backlog } from '../limit-words.ts'
import { groupRows } from '../store/dynamo-outbox-rows.ts'
import type { QueueDepth, QueueTimes } from '../store/sqs-queues.ts'
import { type CheckedSystem, covers } from '../system.ts'
import { ifAllowed } from '../unchecked.ts'
import type { Wiring } from '../wiring/wiring.ts'
import type { Waiting } from './failed-waits.ts'
import type { Failures, WaitingOf } from './failures.ts'
import type { PlannedWaits } from './planned.ts'

/** A handler with a rate limit, and its backlog. */
export type LimitStatus = Backlog & {
  readonly name: string
  readonly limit: Rate
  /** How long after it was sent an event that still waits is given up, in ms. Absent for workers and empty queues. */
  readonly givenUpAfterMs?: number
  /** At least so many events will not have had their turn by then. Absent if none is known. */
  readonly tooLate?: number
}

type Queue = QueueDepth & Partial<QueueTimes> & { readonly planned?: readonly PlannedWaits[] }

type Known = {
  readonly facts: Failures & {
    readonly at: number
    readonly pauses: readonly { readonly name: string }[]
    readonly workers: readonly { readonly source: string; readonly count: number }[]
  }
  readonly wiring: Wiring
  /** The queues that are not empty. */
  readonly queues: readonly Queue[]
  readonly waitingOf: WaitingOf
}

/** What is known of one handler and limit: from its waiting events, from its manifest, or from both. */
type Line = Pick<LimitStatus, 'name' | 'limit'> & {
  readonly waits?: PlannedWaits
  readonly declared?: DeclaredLimit
  readonly manifest?: Manifest
  readonly queue: Queue | undefined
}

/** Says for each rate limit how long its backlog is, when it ends, and whether that is in time. */
export function readLimits(system: CheckedSystem, known: Known): Promise<readonly LimitStatus[]> {
  return Promise.all(findLines(known).map((line) => readLine(system, line, known)))
}

function findLines({ facts: { planned = [] }, wiring, queues }: Known): readonly Line[] {
  const workers = wiring.others.filter(({ queueUrl }) => queueUrl === undefined)
  const running = [
    ...wiring.consumers,
    ...Array.from(Map.groupBy(workers, ({ name }) => name).values(), ([current]) => ({ current, queueUrl: undefined })),
  ]
  const lines = new Map<string, Line>()
  const keyOf = (name: string, limit: Rate): string => `${name} ${limit.name} ${limit.runs} ${limit.perSeconds}`
  for (const { current: manifest, queueUrl } of running)
    for (const declared of manifest?.limits ?? []) {
      const { handler: name, limit } = declared
      const queue = queues.find((one) => one.queueUrl === queueUrl)
      lines.set(keyOf(name, limit), { name, limit, declared, queue, ...given({ manifest }) })
    }
  for (const waits of planned) {
    const { name, limit } = waits
    const queue = queues.find((one) => one.planned?.includes(waits))
    if (limit !== undefined)
      lines.set(keyOf(name, limit), { ...lines.get(keyOf(name, limit)), name, limit, waits, queue })
  }
  return [...lines.values()].sort((a, b) => a.name.localeCompare(b.name))
}

async function readLine(system: CheckedSystem, line: Line, { facts, waitingOf }: Known): Promise<LimitStatus> {
  const { name, limit, waits, queue } = line
  const waiting = waits === undefined ? [] : waitingOf(waits)
  const queued = countQueued(line, waiting, facts)
  const backlog = waiting.length + queued
  const isPaused = facts.pauses.some((pause) => covers(pause.name, name))
  const stopped: Backlog['stopped'] = isPaused ? 'paused' : waits?.late ? 'late' : undefined
  if (backlog === 0) return { name, limit, backlog }

  const lastAt = Math.max(facts.at, waits?.lastAt ?? 0)
  // Events that a sample has left out have their turns already.
  const endAt = Math.max(lastAt, waits?.capped ? facts.at + backlog * stepOf(limit) : lastAt + queued * stepOf(limit))
  const givenUpAfterMs = queue?.retentionMs === undefined ? undefined : queue.retentionMs * WAITING_PART
  const tooLate =
    givenUpAfterMs === undefined || waits === undefined
      ? 0
      : await countTooLate(system, line, { waiting, queued, lastAt, endAt, givenUpAfterMs })
  const bound: Backlog['bound'] =
    queued > 0 ? (needAllTurns(line) ? undefined : 'at most') : waits?.capped && 'at least'
  const end: Pick<Backlog, 'endAt' | 'stopped'> = stopped === undefined ? { endAt: Math.round(endAt) } : { stopped }
  return {
    name,
    limit,
    backlog,
    ...end,
    ...(bound && { bound }),
    ...given({ givenUpAfterMs, tooLate: tooLate || undefined }),
  }
}

/** The events that have no turn yet: behind the first of their group, or not received. Only the queue or the outbox counts them. */
function countQueued({ queue, waits }: Line, waiting: readonly Waiting[], { workers }: Known['facts']): number {
  const sources = new Set(waiting.map(({ entry }) => entry.event?.source))
  const rows = workers.reduce((sum, { source, count }) => sum + (sources.has(source) ? count : 0), 0)
  const all = queue === undefined ? rows : queue.visible + queue.inFlight
  return Math.max(0, all - (waits?.count ?? 0))
}

/** Whether each message of the queue needs a turn in this one line. */
function needAllTurns({ declared, manifest, queue }: Line): boolean {
  if (!declared?.isForAll || manifest === undefined || queue === undefined) return false
  const { handlers, ignore, decodeFirst } = manifest
  return (
    !decodeFirst && [...handlers.flatMap(({ types }) => types), ...ignore].every((one) => declared.types.includes(one))
  )
}

type Plan = {
  readonly waiting: readonly Waiting[]
  readonly queued: number
  /** The last turn that was given, and the last one if all `queued` need one. */
  readonly lastAt: number
  readonly endAt: number
  readonly givenUpAfterMs: number
}

/** A doubt counts as "in time", because this number changes the exit code. */
async function countTooLate(system: CheckedSystem, line: Line, plan: Plan): Promise<number> {
  const { waiting, queued, lastAt, endAt, givenUpAfterMs } = plan
  const withTurn = waiting.filter((one) => lastDue(one.row) > sentAt(one) + givenUpAfterMs).length
  const now = system.clock.now()
  // A backlog of hours only matters if its events are old, and that has a concern of its own.
  if (queued === 0 || !line.declared?.isForAll || endAt - now < givenUpAfterMs / 20) return withTurn
  const heads = isFifo(line.queue?.queueUrl ?? '') ? waiting : []
  const found = (await ifAllowed(readFollowers(system, line.declared, heads), '', new Set())) ?? []
  const others = needAllTurns(line) && !line.waits?.capped ? Math.max(0, queued - found.length) : 0
  // The oldest first is the best order that they can have.
  const sent = [...found.sort((a, b) => a - b).slice(-queued), ...Array<number>(others).fill(now)]
  let inTime = 0
  for (const at of sent) if (lastAt + (inTime + 1) * stepOf(line.limit) <= at + givenUpAfterMs) inTime += 1
  return withTurn + sent.length - inTime
}

/** When its message was sent at the latest. After a redrive or replay, the row still has the times of an earlier message. */
function sentAt({ entry, row }: Waiting): number {
  return row.round === 0 ? Math.min(entry.since, entry.sentAt ?? entry.since) : row.changed
}

const MOST_GROUPS = 100
const MOST_FOLLOWERS = 5000
const GROUPS_AT_ONCE = 8

/** When the events were written that wait behind these in their groups, and that the handler takes. */
async function readFollowers(
  system: CheckedSystem,
  { types }: DeclaredLimit,
  waiting: readonly Waiting[],
): Promise<number[]> {
  const heads = waiting.flatMap(({ entry: { event }, row }) =>
    event?.group === undefined || event.sequence === undefined || row.round > 0
      ? []
      : { source: event.source, group: event.group, sequence: event.sequence },
  )
  const times = new Map<string, number>()
  const ids = new Set(waiting.map(({ entry }) => entry.id))
  let read = 0
  await eachAtOnce(heads.slice(0, MOST_GROUPS), GROUPS_AT_ONCE, async (head) => {
    for await (const { id, state, type = '', created } of groupRows(system, head, { from: rowKey(head).sk })) {
      if (++read > MOST_FOLLOWERS) return
      if (state === 'relayed' && created !== undefined && types.includes(type) && !ids.has(id)) times.set(id, created)
    }
  })
  return [...times.values()]
}
