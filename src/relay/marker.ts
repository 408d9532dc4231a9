import type { Clock } from '../clock.ts'
import { errorName } from '../errors.ts'
import { createPool } from '../pool.ts'
import { expectedOf } from '../table/guard.ts'
import type { PendingRow } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'
import type { RowStore } from '../table/row-store.ts'
import type { Mark } from '../table/transitions.ts'
import type { Logger, Telemetry } from '../telemetry.ts'
import type { TimeBudget } from './time-budget.ts'
import { ROWS_PER_WRITE, writeBatch } from './write-batch.ts'

const CONCURRENT_REQUESTS = 8

/** Marks rows as relayed, 25 in a request. */
export type Marker = {
  /** Marks a row that every destination has accepted. The marks are sent when there are 25, or by `flush`. */
  readonly mark: (row: PendingRow) => void
  /** Sends the remaining marks, and waits until every mark has an answer. Never rejects. */
  readonly flush: () => Promise<void>
  /**
   * Whether the last mark of this row failed. Then the row is still pending and is sent again. That is safe, because
   * the duplicate changes nothing. If another process has changed the row, the mark has not failed.
   */
  readonly failed: (key: RowKey) => boolean
}

type MarkerOptions = {
  readonly store: RowStore
  readonly clock: Clock
  readonly budget: TimeBudget
  readonly telemetry: Telemetry
  readonly logger: Logger
  /** How long a relayed row is kept, in seconds. */
  readonly keepSeconds: number
}

export function createMarker({ store, clock, budget, telemetry, logger, keepSeconds }: MarkerOptions): Marker {
  const pool = createPool(CONCURRENT_REQUESTS)
  const requests = new Set<Promise<void>>()
  /** By key, because a request must not contain a row twice. */
  let gathered = new Map<string, Mark>()
  const failed = new Set<string>()

  const send = async (marks: Map<string, Mark>): Promise<void> => {
    const answers = await writeBatch(
      clock,
      [...marks.values()],
      (open) => budget.call((signal) => store.markRelayed(open, signal)),
      (error, count) => logger.warn('rows could not be marked as relayed', { marks: count, reason: errorName(error) }),
    )
    let written = 0
    for (const [name, mark] of marks) {
      const answer = answers.get(mark)
      if (answer === 'written') written += 1
      if (answer === 'written' || answer === 'stale') failed.delete(name)
      else {
        telemetry.count('markFailed')
        failed.add(name)
      }
    }
    if (written > 0) telemetry.count('relayed', written)
  }
  const flush = async (): Promise<void> => {
    if (gathered.size > 0) {
      const marks = gathered
      gathered = new Map()
      const request = pool.run(() => send(marks))
      requests.add(request)
      void request.finally(() => requests.delete(request))
    }
    await Promise.all(requests)
  }
  return {
    mark: (row) => {
      const expires = Math.floor(clock.now() / 1000) + keepSeconds
      gathered.set(keyText(row), { ...expectedOf(row), expires })
      if (gathered.size >= ROWS_PER_WRITE) void flush()
    },
    flush,
    failed: (key) => failed.has(keyText(key)),
  }
}
