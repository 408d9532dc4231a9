import { dynamoReason } from '../aws/unusable-key.ts'
import { chunksOf } from '../base/chunks.ts'
import { createPool } from '../base/pool.ts'
import { CHUNK_ROWS, type ParsedGroupRow, precedingSequence, sortKeyAfter } from '../dispatch/groups/read-group.ts'
import { type GroupResult, relayGroup } from '../dispatch/groups/relay-group.ts'
import { relayUngrouped } from '../dispatch/relay-rows.ts'
import { formatSequence } from '../event/event.ts'
import type { ParsedRow } from '../table/read-row.ts'
import { keyText } from '../table/row.ts'
import { arrangeRetries, STREAM_HOP } from './arrange-retries.ts'
import { checkReadiness, type KnownRows, type Readiness } from './check-readiness.ts'
import type { PendingReason, UnsettledRow } from './decide-retry.ts'
import { handOver } from './hints/send-hints.ts'
import { classOf, interleaveByClass } from './interleave.ts'
import { pendingReasonOfRecord } from './pending-reasons.ts'
import { readImages } from './read-images.ts'
import type { RelayRun } from './run.ts'
import { type InsertedRow, readRecord, type StreamRecord } from './stream-record.ts'

/**
 * How many groups are sent concurrently. Each group sends one event at a time, so this is enough to fill ten batch
 * requests of ten messages.
 */
const CONCURRENT_GROUPS = 100
/**
 * How many rows to reread per request. The relay rereads a row if its stream record is old, because the row may have
 * been sent since. At up to 400 KB per row, a response is at most 10 MB.
 */
const READ_BACK_ROWS = 25

/** A stream record whose row is still pending. */
type UnsettledRecord = UnsettledRow & { readonly insert: InsertedRow }

/**
 * Sends the new pending rows in a batch of stream records. Returns the `SequenceNumber`s of the records that Lambda
 * must retry.
 */
export async function relayInserts(run: RelayRun, records: readonly StreamRecord[]): Promise<readonly string[]> {
  const readAt = run.clock.now()
  const all = readInserts(run, records, readAt)
  const groups = all.filter(({ kind }) => kind === 'group')
  const old = all.filter(({ kind }) => kind === 'read-back')

  const left = await Promise.all([
    ...all.map((insert) =>
      insert.kind === 'image' ? relaySingle(run, insert, { parsed: insert.parsed, readAt }) : [],
    ),
    ...chunksOf(old, READ_BACK_ROWS).map((page) => readBack(run, page)),
    relayGroups(run, groups, readAt),
  ])
  await run.marker.flush()

  // If a row was sent but could not be marked as relayed, the sweeper normally finds it in the GSI `pending`. But
  // another program may write rows without that index's sort key, `due`. `assignRetries` adds such rows to the index.
  const unindexed = all.filter(({ key, notInIndex }) => notInIndex !== undefined && run.marker.failed(key))
  return assignRetries(run, [...left.flat(), ...unindexed.map((insert) => unsettledRecord(insert, 'other'))])
}

/** Returns the batch's new rows, deduplicated by key, because a stream batch can contain a record twice. */
function readInserts(run: RelayRun, records: readonly StreamRecord[], now: number): readonly InsertedRow[] {
  const inserts = new Map<string, InsertedRow>()
  let unreadable = 0
  for (const record of records) {
    const insert = readRecord(record, { regions: run.regions, now })
    if (insert.kind === 'unreadable') unreadable += 1
    else if (insert.kind !== 'ignored') inserts.set(keyText(insert.key), insert)
  }

  if (unreadable > 0) {
    run.telemetry.count('malformedRows', unreadable)
    run.logger.error('stream records without a readable key', { records: unreadable })
  }
  return [...inserts.values()]
}

async function relaySingle(
  run: RelayRun,
  insert: InsertedRow,
  { parsed, readAt }: { readonly parsed: ParsedRow; readonly readAt: number },
): Promise<UnsettledRecord[]> {
  const { isSettled, heldBack } = await relayUngrouped(run, parsed, readAt)
  return isSettled ? [] : [unsettledRecord(insert, pendingReasonOfRecord(run, insert, heldBack))]
}

/**
 * Rereads the rows of old stream records from the table, and sends only those that are still pending. An event source
 * mapping that starts at `TRIM_HORIZON` delivers a whole day of records, and most of those rows were relayed long ago.
 */
async function readBack(run: RelayRun, page: readonly InsertedRow[]): Promise<UnsettledRecord[]> {
  if (run.over()) return page.map((insert) => unsettledRecord(insert, 'other'))

  const readAt = run.clock.now()
  try {
    const keys = page.map(({ key }) => key)
    const images = await readImages(run, keys)
    const relay = async (insert: InsertedRow): Promise<UnsettledRecord[]> => {
      const image = images.get(keyText(insert.key))
      if (image === undefined) return [unsettledRecord(insert, 'other')]
      return relaySingle(run, insert, { parsed: run.read(image), readAt })
    }
    return (await Promise.all(page.map(relay))).flat()
  } catch (error) {
    return afterFailedRead(run, page, error)
  }
}

async function relayGroups(run: RelayRun, inserts: readonly InsertedRow[], readAt: number): Promise<UnsettledRecord[]> {
  const groups = [...Map.groupBy(inserts, ({ key }) => key.pk)].map(([pk, records]) => planGroup(pk, records, readAt))
  const starts = groups.flatMap(({ start }) => start ?? [])
  const readiness = await checkReadiness(run, starts)

  const pool = createPool(CONCURRENT_GROUPS)
  const relay = (plan: GroupPlan): Promise<UnsettledRecord[]> =>
    relayOrHandOver(run, plan, plan.start && readiness.get(plan.start)).catch((error: unknown) =>
      afterFailedRead(run, plan.records, error),
    )
  const interleaved = interleaveByClass(groups, ({ records }) => {
    const parsed = records[0]?.parsed
    return classOf(parsed?.kind === 'pending' ? parsed.row : {}, readAt)
  })
  return (await Promise.all(interleaved.map((group) => pool.run(() => relay(group))))).flat()
}

/**
 * Sends a group's rows, or, if the group is busy, passes it to another relay invocation through SQS. A group's events
 * are sent one at a time, so sending a busy group here would block the whole stream shard.
 *
 * A group is busy if it has many rows in this batch, or if its earlier rows are still pending. While the table is
 * throttled, a few quiet groups are sent here despite pending earlier rows (see `checkReadiness`).
 */
async function relayOrHandOver(
  run: RelayRun,
  { pk, records, sequences, start: known }: GroupPlan,
  readiness: Readiness | undefined,
): Promise<UnsettledRecord[]> {
  const start = readiness === 'next' ? known : undefined
  const stillPending = ({ settled, heldBack }: GroupResult): UnsettledRecord[] =>
    records
      .filter(({ key }) => !settled.has(keyText(key)))
      .map((insert) => unsettledRecord(insert, pendingReasonOfRecord(run, insert, heldBack)))
  const sendHere = (from?: KnownRows): Promise<UnsettledRecord[]> =>
    relayGroup(run, { pk, sequences, start: from, reach: 'near' }).then(stillPending)

  // If a hand-over is lost, the sweeper must find the rows. So all of them must be in the GSI `pending`.
  const canHandOver = run.hints.handOver !== undefined && records.every(({ notInIndex }) => notInIndex === undefined)
  if (!canHandOver) return sendHere(start)

  const isBusy = sequences.length > CHUNK_ROWS || readiness === 'behind'
  if (isBusy) return (await handOver(run, pk, sequences)) ? [] : sendHere(start)

  const end = await relayGroup(run, { pk, sequences, start, reach: 'short' })
  if (!end.behind) return stillPending(end)

  // The group turned out to be behind, perhaps after some rows were sent. Mark those first, or the next sender would
  // repeat them. For the same reason, a failed hand-over rereads the table instead of using `start`.
  if (end.settled.size > 0) await run.marker.flush()
  return (await handOver(run, pk, sequences)) ? [] : sendHere()
}

/** The stream records of one group in a batch, sorted by the events' sequence numbers. */
type GroupPlan = {
  readonly pk: string
  readonly records: readonly InsertedRow[]
  readonly sequences: readonly number[]
  /**
   * The rows that can be sent straight from their stream records: from the group's lowest sequence number in this batch
   * up to the first gap. Undefined if even the first row must be read from the table, for example because its record is
   * too old.
   */
  readonly start?: KnownRows
}

function planGroup(pk: string, inserts: readonly InsertedRow[], readAt: number): GroupPlan {
  const records = inserts.toSorted((a, b) => (a.key.sk < b.key.sk ? -1 : 1))
  const sequences = records.map(({ key }) => Number(key.sk))

  const parsedRows: ParsedGroupRow[] = []
  for (const [n, { parsed }] of records.entries()) {
    if (parsed?.kind !== 'pending') break
    const row = { ...parsed, sequence: sequences[n] ?? 0 }
    if (n > 0 && precedingSequence(row) !== sequences[n - 1]) break
    parsedRows.push(row)
  }

  const [first] = parsedRows
  if (first === undefined) return { pk, records, sequences }
  const below = precedingSequence(first)
  const before = below === 0 ? undefined : { pk, sk: formatSequence(below) }
  const next = sortKeyAfter((parsedRows.at(-1) ?? first).key.sk)
  return { pk, records, sequences, start: { parsedRows, next, readAt, below, first: first.key, before } }
}

function afterFailedRead(run: RelayRun, inserts: readonly InsertedRow[], error: unknown): UnsettledRecord[] {
  run.logger.warn('table could not be read', { records: inserts.length, reason: dynamoReason(error) })
  return inserts.map((insert) => unsettledRecord(insert, 'unread'))
}

function unsettledRecord(insert: InsertedRow, pendingReason: PendingReason): UnsettledRecord {
  return { insert, key: insert.key, pendingReason }
}

/** Passes each pending row to a wake-up, the sweeper or Lambda. Returns the `SequenceNumber`s of those for Lambda. */
async function assignRetries(run: RelayRun, left: readonly UnsettledRecord[]): Promise<readonly string[]> {
  if (left.length === 0) return []
  const { lambda = [], sweeper = [] } = await arrangeRetries(run, left, STREAM_HOP)
  const notListed = await addRowsToIndex(run, sweeper)
  if (sweeper.length > notListed.length) run.telemetry.count('leftToSweeper', sweeper.length - notListed.length)
  return [...lambda, ...notListed].map(({ insert }) => insert.number)
}

/**
 * Adds rows that another program wrote to the GSI `pending`, by setting its sort key `due` where it is missing.
 * Otherwise the sweeper would never find these rows. Returns the stream records for which this write failed.
 */
async function addRowsToIndex(run: RelayRun, left: readonly UnsettledRecord[]): Promise<UnsettledRecord[]> {
  const failed = await Promise.all(
    left.map(async (record) => {
      const { key, notInIndex } = record.insert
      if (notInIndex === undefined) return []
      try {
        await run.callStore((store, signal) => store.schedule({ ...key, ...notInIndex }, run.clock.now(), signal))
        return []
      } catch {
        return [record]
      }
    }),
  )
  return failed.flat()
}
