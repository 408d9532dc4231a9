import { forEachConcurrently } from '../../base/pool.ts'
import type { ProgressOptions } from '../progress.ts'
import type { CheckedSystem } from '../system.ts'
import { readTableSize } from './dynamo-outbox-rows.ts'

/** The size of a table, and the price of reading all of it. DynamoDB updates these figures every six hours. */
export type ScanEstimate = { readonly rows: number; readonly bytes: number; readonly readUnits: number }

export type ScanConsent = {
  /**
   * Called with the estimated cost before a full table scan. Return true to allow the scan. Default: the table is never
   * scanned.
   */
  readonly onEstimate?: (estimate: ScanEstimate) => boolean | Promise<boolean>
}

/** Asks `onEstimate` to approve a full table scan. Returns false if that callback is not set. */
export async function mayScan(system: CheckedSystem, { onEstimate }: ScanConsent): Promise<boolean> {
  return onEstimate?.(estimateScan(await readTableSize(system))) ?? false
}

type Scan<Row, Wanted> = ProgressOptions & {
  readonly read: (system: CheckedSystem, segment: { index: number; total: number }) => AsyncIterable<readonly Row[]>
  readonly pick: (page: readonly Row[]) => readonly Wanted[]
  /** The scan stops when it has found more rows than this. */
  readonly limit?: number
}

const SEGMENTS = 8

/** Runs a parallel scan of the table with 8 segments. `more` is true if the result is incomplete. */
export async function scanTable<Row, Wanted>(
  system: CheckedSystem,
  { read, pick, limit = Number.POSITIVE_INFINITY, signal, onProgress }: Scan<Row, Wanted>,
): Promise<{ readonly rows: readonly Wanted[]; readonly more: boolean }> {
  if (system.outboxTable === undefined) return { rows: [], more: false }

  const rows: Wanted[] = []
  let seen = 0
  let more = false
  await forEachConcurrently(Array(SEGMENTS).keys(), SEGMENTS, async (index) => {
    for await (const page of read(system, { index, total: SEGMENTS })) {
      more ||= rows.length > limit || signal?.aborted === true
      if (more) return
      seen += page.length
      rows.push(...pick(page))
      onProgress?.(seen)
    }
  })

  return { rows: rows.slice(0, limit), more: more || rows.length > limit }
}

/** Estimates the cost of a full table scan. Eventually consistent reads cost half a read unit per 4 KB. */
export function estimateScan({ rows, bytes }: { readonly rows: number; readonly bytes: number }): ScanEstimate {
  return { rows, bytes, readUnits: Math.ceil(bytes / 4096) / 2 }
}
