import { OutboxError } from '../../base/errors.ts'
import type { ProgressOptions } from '../progress.ts'
import type { RowSummary } from '../row-summary.ts'
import type { CheckedSystem } from '../system.ts'
import { readTableSize, scanRows } from './dynamo-outbox-rows.ts'

/** The size of a table, and the price of reading all of it. DynamoDB updates these figures every six hours. */
export type ScanEstimate = { readonly rows: number; readonly bytes: number; readonly readUnits: number }

export type ScanConsent = {
  /**
   * Called before the whole table is read, with the price of that. Return true to agree. Default: the table is never
   * scanned.
   */
  readonly onEstimate?: (estimate: ScanEstimate) => boolean | Promise<boolean>
}

type Scan = ProgressOptions &
  ScanConsent & {
    readonly isWanted: (row: RowSummary) => boolean
    /** The scan stops when it has found more rows than this. */
    readonly limit: number
  }

const SEGMENTS = 8

/**
 * Reads the whole table, 8 segments at a time, if `onEstimate` agrees. `more`: it stopped before the end of the table.
 * Throws `INVALID_USE` without `onEstimate`.
 */
export async function scanFor(
  system: CheckedSystem,
  { isWanted, limit, onEstimate, signal, onProgress }: Scan,
): Promise<{ readonly rows: readonly RowSummary[]; readonly more: boolean }> {
  if (system.outboxTable === undefined) return { rows: [], more: false }
  if (onEstimate === undefined) throw new OutboxError('INVALID_USE', NEEDS_SCAN)
  if (!(await onEstimate(estimateScan(await readTableSize(system))))) return { rows: [], more: true }
  const rows: RowSummary[] = []
  let seen = 0
  const readSegment = async (index: number): Promise<boolean> => {
    for await (const page of scanRows(system, { index, total: SEGMENTS })) {
      if (rows.length > limit || signal?.aborted) return false
      seen += page.length
      rows.push(...page.filter(isWanted))
      onProgress?.(seen)
    }
    return true
  }
  const whole = await Promise.all(Array.from({ length: SEGMENTS }, (_, index) => readSegment(index)))
  return { rows: rows.slice(0, limit), more: whole.includes(false) || rows.length > limit }
}

/** A scan is eventually consistent, so 4 KB cost half a read unit. */
export function estimateScan({ rows, bytes }: { readonly rows: number; readonly bytes: number }): ScanEstimate {
  return { rows, bytes, readUnits: Math.ceil(bytes / 4096) / 2 }
}

const NEEDS_SCAN =
  'No index contains these rows, so the whole table must be read. Set `onEstimate`: it gets the price and can agree. Or name ' +
  'the event by its source and key.'
