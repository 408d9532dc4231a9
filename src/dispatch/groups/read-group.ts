import { jitter } from '../../base/backoff.ts'
import { formatSequence } from '../../event/event.ts'
import type { GroupRange } from '../../table/queries.ts'
import { keyOf, numberOf, textsOf } from '../../table/read-row.ts'
import { isOrderedKey } from '../../table/row.ts'
import type { ParsedKeyedRow } from '../relay-rows.ts'
import type { DispatchRun } from '../run.ts'

/**
 * How many times to repeat a Query whose result lacks a row of the group. A Query can miss a row while the transaction
 * that writes the row is still being applied. If the row is still missing after these retries, the group is left to the
 * sweeper.
 */
export const TORN_READ_RETRIES = 5
/** How many rows of a group are read and sent at a time. */
export const CHUNK_ROWS = 25
/**
 * The maximum total length of the event bodies that are kept in memory for one group, in characters.
 *
 * A Query can return 1 MB. With 100 concurrent groups, full pages and their parsed copies could exhaust the function's
 * memory (512 MB by default), so a backlog of large rows would crash it repeatedly.
 */
const CHUNK_LENGTH = 262_144

/**
 * The page sizes of the first queries when a group is read from newest to oldest. They start small, because the search
 * usually ends within the first few rows.
 */
export const PAGES_DOWNWARD = [4, 24, 72] as const

/** A parsed outbox row that belongs to a group, with its sequence number. */
export type ParsedGroupRow = ParsedKeyedRow & {
  readonly sequence: number
  /** The TTL of a relayed row, in epoch seconds. */
  readonly expires?: number | undefined
}

/** Consecutive rows of one group. */
export type GroupRows = {
  /** The parsed rows, in ascending order of sequence number. */
  readonly parsedRows: readonly ParsedGroupRow[]
  /** The sort key where the next read starts. Undefined if there are no more rows. */
  readonly next: string | undefined
  /**
   * When the read started, in epoch milliseconds. The start is recorded rather than the end, so that the age of the
   * data is never underestimated.
   */
  readonly readAt: number
  /**
   * The group's rows up to this sequence number do not need to be sent. The check for gaps in the sequence (`findGap`)
   * starts after this number.
   */
  readonly below?: number
}

/**
 * A group's partition key, and the highest sequence number that may be sent. `firstRows` limits the first read, for a
 * caller that will probably stop at the first pending row.
 */
export type GroupLimit = { readonly pk: string; readonly last: number; readonly firstRows?: number | undefined }

/**
 * Reads a group's rows in ascending order, starting at the sort key `from`. Returns only as many rows as fit in
 * `CHUNK_LENGTH`, but always allows one. The caller can read the remaining rows later, starting at `next`.
 */
export async function readUpward(
  run: DispatchRun,
  { pk, last }: GroupLimit,
  from: string,
  maxRows = CHUNK_ROWS,
): Promise<GroupRows> {
  const wanted = last - Number.parseInt(from, 10) + 1
  const rows = await readRows(run, { pk, from, limit: wanted >= 1 ? Math.min(maxRows, wanted) : maxRows })

  let length = 0
  for (const [index, parsed] of rows.parsedRows.entries()) {
    const before = length
    length += parsed.kind === 'pending' ? parsed.row.body.length : 0
    const isBeyond = parsed.sequence > last
    if (isBeyond || (before > 0 && length > CHUNK_LENGTH))
      return { ...rows, parsedRows: rows.parsedRows.slice(0, index), next: isBeyond ? undefined : parsed.key.sk }
  }
  return rows
}

/**
 * Reads a group's rows in ascending order, starting at the sequence number `sequence - back`. The relay can be notified
 * of a row while its transaction is still being applied, so the read is retried a few times if the row is missing.
 */
export async function readAround(run: DispatchRun, group: GroupLimit, sequence: number, back = 1): Promise<GroupRows> {
  for (let reads = 1; ; reads += 1) {
    const rows = await readUpward(run, group, formatSequence(Math.max(0, sequence - back)), group.firstRows)
    const isThere = rows.next !== undefined || rows.parsedRows.some((parsed) => parsed.sequence >= sequence)
    if (isThere || reads > TORN_READ_RETRIES) return rows
    await run.clock.sleep(jitter(reads, run.clock.random))
  }
}

/**
 * Yields a group's rows in a sort key range, from newest to oldest. Reads only the attributes that describe a row's
 * state, not the event body. Query pages overlap, so the last row of each page is yielded twice.
 */
export async function* readDownward(
  run: DispatchRun,
  range: Pick<GroupRange, 'pk' | 'from' | 'to'>,
): AsyncGenerator<ParsedGroupRow> {
  let rest = range
  for (let page = 0; ; page += 1) {
    const limit = PAGES_DOWNWARD[page] ?? 100
    const { parsedRows, next } = await readRows(run, { ...rest, limit, descending: true, bare: true })
    yield* parsedRows

    if (next === undefined) return
    rest = { ...range, to: next }
  }
}

/**
 * Checks whether a Query has missed a row of the group. Returns the missing sequence number and the index of the row
 * after it, or undefined if there is no gap.
 *
 * A Query is not a snapshot: it can return row 8 of a transaction before row 7 is visible. So this function looks for
 * row 7 with a transactional read. If that read does not find it either, there is no gap: row 7 has expired, or never
 * existed.
 */
export async function findGap(
  run: DispatchRun,
  pk: string,
  { parsedRows, below }: { readonly parsedRows: readonly ParsedGroupRow[]; readonly below: number },
): Promise<{ readonly index: number; readonly missing: number } | undefined> {
  let last = below
  for (const [index, parsed] of parsedRows.entries()) {
    const missing = precedingSequence(parsed)
    const isChecked = needsNoRelay(parsed) || last >= missing
    last = parsed.sequence
    if (isChecked) continue

    const pair = { pk, before: formatSequence(missing), sk: parsed.key.sk }
    if ((await run.callStore((store, signal) => store.readBefore(pair, signal))) !== 'absent') return { index, missing }
  }
  return undefined
}

/**
 * Returns the sequence number of the group's previous row, as the producer saw it when it wrote this row, or 0 if there
 * was none.
 */
export function precedingSequence(parsed: ParsedGroupRow): number {
  return (parsed.kind === 'pending' ? parsed.row.prev : undefined) ?? parsed.sequence - 1
}

/**
 * Queries one page of a group. Passes over rows whose sort key is not a sequence number, because other programs wrote
 * them.
 */
async function readRows(run: DispatchRun, range: GroupRange): Promise<GroupRows> {
  const readAt = run.clock.now()
  const { images, more } = await run.callStore((store, signal) => store.readGroup(range, signal))

  const parsedRows = images.flatMap((image) => {
    const parsed = run.read(image)
    if (parsed.kind === 'unreadable' || !isOrderedKey(parsed.key)) return []
    const { ahead, expires } = image
    return [{ ...parsed, sequence: Number(parsed.key.sk), ahead: textsOf(ahead), expires: numberOf(expires) }]
  })

  const last = keyOf(images.at(-1))?.sk
  if (!more || last === undefined) return { parsedRows, next: undefined, readAt }
  // In descending order, the next page starts with the last row again. That is harmless, because descending reads are
  // only used for searching, not for sending.
  return { parsedRows, next: range.descending ? last : sortKeyAfter(last), readAt }
}

/** Returns a sort key just after `sk`, so that a query that starts there begins with the next row. */
export function sortKeyAfter(sk: string): string {
  return `${sk} `
}

/** Whether this relay can pass over a row, because it is already relayed or dead, or is meant for a worker. */
export function needsNoRelay({ kind }: Pick<ParsedGroupRow, 'kind'>): boolean {
  return kind === 'settled' || kind === 'left-out'
}
