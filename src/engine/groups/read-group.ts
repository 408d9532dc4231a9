import { jitter } from '../../base/backoff.ts'
import { formatSequence } from '../../event/event.ts'
import type { GroupRange } from '../../table/queries.ts'
import { keyOf, numberOf, textsOf } from '../../table/read-row.ts'
import { isOrderedKey } from '../../table/row.ts'
import type { KeyedReading } from '../relay-rows.ts'
import type { Run } from '../run.ts'

/** How many reads in a row may miss a row of the group. After that, the sweeper handles the group. */
export const TORN_READS = 5
/** How many rows of a group are read and sent at a time. */
export const CHUNK_ROWS = 25
/**
 * How much of a group is in memory at a time, in characters of the bodies.
 *
 * One page of DynamoDB can have 1 MB. With 100 groups at once, that would not fit into the 256 MB of the function. Then
 * a backlog of large rows would crash it again and again.
 */
const CHUNK_LENGTH = 262_144

/** How many rows the first reads downward return. They are few at first, because the search usually ends at once. */
export const PAGES_DOWNWARD = [4, 24, 72] as const

/** A row of a group. */
export type OrderedReading = KeyedReading & {
  readonly sequence: number
  /** Of a relayed row, in seconds since 1970. */
  readonly expires?: number | undefined
}

/** Rows of a group that follow each other in the table. */
export type GroupRows = {
  /** In ascending order. */
  readonly readings: readonly OrderedReading[]
  /** The sort key where the next read starts. Undefined if there are no more rows. */
  readonly next: string | undefined
  /** When the read started, in ms. With this time, rows never seem newer than they are. */
  readonly readAt: number
  /** The sequence of the row right before them, if that row is known to be settled. */
  readonly below?: number
}

/** A group, and the highest sequence that may be sent. */
export type GroupLimit = { readonly pk: string; readonly last: number }

/**
 * Reads a group upward, starting with the sort key `from`. It keeps only as many rows as `CHUNK_LENGTH` allows, but at
 * least one. The others are read again later.
 */
export async function readUpward(run: Run, { pk, last }: GroupLimit, from: string): Promise<GroupRows> {
  const wanted = last - Number.parseInt(from, 10) + 1
  const rows = await readRows(run, { pk, from, limit: wanted >= 1 ? Math.min(CHUNK_ROWS, wanted) : CHUNK_ROWS })
  let length = 0
  for (const [index, reading] of rows.readings.entries()) {
    const before = length
    length += reading.kind === 'pending' ? reading.row.body.length : 0
    const isBeyond = reading.sequence > last
    if (isBeyond || (before > 0 && length > CHUNK_LENGTH))
      return { ...rows, readings: rows.readings.slice(0, index), next: isBeyond ? undefined : reading.key.sk }
  }
  return rows
}

/**
 * Reads upward from `back` numbers before a row. A hint may arrive while the transaction of its row is still being
 * applied, so a missing row is read again a few times.
 */
export async function readAround(run: Run, group: GroupLimit, sequence: number, back = 1): Promise<GroupRows> {
  for (let reads = 1; ; reads += 1) {
    const rows = await readUpward(run, group, formatSequence(Math.max(0, sequence - back)))
    const isThere = rows.next !== undefined || rows.readings.some((reading) => reading.sequence >= sequence)
    if (isThere || reads > TORN_READS) return rows
    await run.clock.sleep(jitter(reads, run.clock.random))
  }
}

/** Reads the states of a range, the highest row first. The last row of one read comes again in the next. */
export async function* readDownward(
  run: Run,
  range: Pick<GroupRange, 'pk' | 'from' | 'to'>,
): AsyncGenerator<OrderedReading> {
  let rest = range
  for (let page = 0; ; page += 1) {
    const limit = PAGES_DOWNWARD[page] ?? 100
    const { readings, next } = await readRows(run, { ...rest, limit, descending: true, bare: true })
    yield* readings
    if (next === undefined) return
    rest = { ...range, to: next }
  }
}

/**
 * Finds the first row whose predecessor may be missing.
 *
 * A Query is not a snapshot: it can show row 8 of a transaction, and not yet row 7. So if the row that the writer saw
 * before row 8 is not there, it is read on its own. If it does not exist, it has expired, or its number was never used.
 */
export async function findGap(
  run: Run,
  pk: string,
  { readings, below }: { readonly readings: readonly OrderedReading[]; readonly below: number },
): Promise<{ readonly index: number; readonly missing: number } | undefined> {
  let last = below
  for (const [index, reading] of readings.entries()) {
    const missing = precedingSequence(reading)
    const isChecked = needsNoRelay(reading) || last >= missing
    last = reading.sequence
    if (isChecked) continue
    const pair = { pk, before: formatSequence(missing), sk: reading.key.sk }
    if ((await run.ask((store, signal) => store.readBefore(pair, signal))) !== 'absent') return { index, missing }
  }
  return undefined
}

/** The sequence of the row before this one, as its writer saw it. 0 if there was none. */
export function precedingSequence(reading: OrderedReading): number {
  return (reading.kind === 'pending' ? reading.row.prev : undefined) ?? reading.sequence - 1
}

/** Skips rows with a sort key in another form, because other programs wrote them. */
async function readRows(run: Run, range: GroupRange): Promise<GroupRows> {
  const readAt = run.clock.now()
  const { images, more } = await run.ask((store, signal) => store.readGroup(range, signal))
  const readings = images.flatMap((image) => {
    const reading = run.read(image)
    if (reading.kind === 'unreadable' || !isOrderedKey(reading.key)) return []
    const { ahead, expires } = image
    return [{ ...reading, sequence: Number(reading.key.sk), ahead: textsOf(ahead), expires: numberOf(expires) }]
  })
  const last = keyOf(images.at(-1))?.sk
  if (!more || last === undefined) return { readings, next: undefined, readAt }
  // Downward, this row is read again. That does no harm, because nothing is sent then.
  return { readings, next: range.descending ? last : sortKeyAfter(last), readAt }
}

/** A sort key between this one and that of the next row. */
export function sortKeyAfter(sk: string): string {
  return `${sk} `
}

/** Whether a row does not wait for this relay: it is relayed, dead, or for a worker. */
export function needsNoRelay({ kind }: Pick<OrderedReading, 'kind'>): boolean {
  return kind === 'settled' || kind === 'passed'
}
