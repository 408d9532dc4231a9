import { given } from '../../options.ts'
import { eachAtOnce } from '../../pool.ts'
import type { Heartbeat } from '../../table/heartbeat.ts'
import { ALL_DEAD_SHARDS, ALL_PENDING_SHARDS, ALL_WAITING_SHARDS, GRACE_MS, workerShards } from '../../table/row.ts'
import { type IndexedRow, indexedRows, readHeartbeats } from '../dynamo-outbox-rows.ts'
import { type QueueDepth, readQueueDepth } from '../sqs-queues.ts'
import { type CheckedSystem, checkSystem, type OutboxSystem } from '../system.ts'

export type RowCount = {
  readonly count: number
  /** Whether there are more rows than `count`. */
  readonly capped: boolean
  /** The age of the oldest row, in ms. Absent if there are no rows. */
  readonly oldestMs?: number
}

/** The part of the status that is cheap enough to read every few seconds. */
export type Pulse = {
  /** When it was read, in ms since 1970. */
  readonly at: number
  /** The last run of the sweeper in each Region, `agoMs` ago. Empty if no sweeper has ever run. */
  readonly sweepers: readonly (Heartbeat & { readonly region: string; readonly agoMs: number })[]
  readonly consumers: readonly {
    readonly name: string
    readonly queue: QueueDepth
    readonly deadLetters: QueueDepth
  }[]
}

export type OutboxStatus = Pulse & {
  readonly pending: RowCount
  /** Rows whose `deliverAt` is in the future. `nextAt`: the earliest one, in ms since 1970. */
  readonly waiting: Omit<RowCount, 'oldestMs'> & { readonly nextAt?: number }
  /** Rows that wait for workers, for each of `workerSources`. */
  readonly workers: readonly (RowCount & { readonly source: string })[]
  readonly dead: RowCount
}

/** At most this many pages of a shard are counted: about 5 MB, or 25,000 rows. */
const PAGES_PER_SHARD = 5
const SHARDS_AT_ONCE = 16

/**
 * Counts pending, waiting and dead rows, and the messages in each queue (approximately, as SQS does).
 *
 * It costs one query for each of 80 shards, 8 more for each source of workers, and two requests per consumer. Throws
 * `INVALID_SETTING`, and errors of DynamoDB unchanged. If a queue cannot be read, only its own entry says so.
 */
export async function readStatus(system: OutboxSystem): Promise<OutboxStatus> {
  const checked = checkSystem('readStatus', system)
  const [pulse, pending, waiting, workers, dead] = await Promise.all([
    readPulse(system),
    countShards(checked, ALL_PENDING_SHARDS),
    countWaiting(checked),
    Promise.all(
      (system.workerSources ?? []).map(async (source) => ({
        source,
        ...(await countShards(checked, workerShards(source))),
      })),
    ),
    countShards(checked, ALL_DEAD_SHARDS),
  ])
  return { ...pulse, pending, waiting, workers, dead }
}

/** Reads only the sweepers and the queues: one query, and two requests per consumer. Throws like {@link readStatus}. */
export async function readPulse(system: OutboxSystem): Promise<Pulse> {
  const checked = checkSystem('readPulse', system)
  const { sqs, consumers, clock } = checked
  const at = clock.now()
  const [beats, depths] = await Promise.all([
    readHeartbeats(checked),
    Promise.all(
      consumers.map(async ({ name, queueUrl, deadLetterQueueUrl }) => ({
        name,
        queue: await readQueueDepth(sqs, queueUrl),
        deadLetters: await readQueueDepth(sqs, deadLetterQueueUrl),
      })),
    ),
  ])
  return { at, sweepers: beats.map((beat) => ({ ...beat, agoMs: at - beat.at })), consumers: depths }
}

async function countShards(system: CheckedSystem, shards: readonly string[]): Promise<RowCount> {
  const { first, ...counted } = await readShards(system, shards, createdAt)
  return { ...counted, ...(first === undefined ? {} : { oldestMs: Math.max(0, system.clock.now() - first) }) }
}

async function countWaiting(system: CheckedSystem): Promise<OutboxStatus['waiting']> {
  const { first, ...counted } = await readShards(system, ALL_WAITING_SHARDS, ({ due }) => due)
  return { ...counted, ...given({ nextAt: first }) }
}

/** `first`: the earliest time that `timeOf` returns. */
async function readShards(system: CheckedSystem, shards: readonly string[], timeOf: (row: IndexedRow) => number) {
  let count = 0
  let capped = false
  let first: number | undefined
  const countShard = async (shard: string): Promise<void> => {
    let pages = 0
    for await (const rows of indexedRows(system, shard)) {
      if (pages === PAGES_PER_SHARD) {
        capped = true
        return
      }
      pages += 1
      count += rows.length
      if (rows.length > 0) first = Math.min(first ?? Number.POSITIVE_INFINITY, ...rows.map(timeOf))
    }
  }
  await eachAtOnce(shards, SHARDS_AT_ONCE, countShard)
  return { count, capped, first }
}

function createdAt({ created, due }: IndexedRow): number {
  return created ?? due - GRACE_MS
}
