import type { Clock } from '../clock.ts'
import { createPool } from '../pool.ts'
import { type ExpectedRow, expectedOf } from '../table/guard.ts'
import type { PendingRow } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'
import type { Explain, MarkAnswer, RowStore } from '../table/row-store.ts'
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
  /**
   * From now on, a throttled mark is tried until the time is up. Otherwise its row is sent again, and its next mark meets
   * the same throttling. A batch of the stream must not do this, because its whole shard would wait.
   */
  readonly outlastThrottling: () => void
  /** Resolves when no mark waits for throttling to end. Await it before you read more rows to send. Never rejects. */
  readonly caughtUp: () => Promise<void>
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
  let gathered = new Map<string, ExpectedRow>()
  const failed = new Set<string>()
  /** The requests that wait for throttling to end. */
  const throttled = new Set<Promise<void>>()
  let outlasts = false

  /** The sweeper reads from `expires` when a row was marked. So each try has its own time. */
  const write = (rows: readonly ExpectedRow[], explain: Explain): Promise<readonly MarkAnswer[]> => {
    const expires = Math.floor(clock.now() / 1000) + keepSeconds
    const marks = rows.map((row) => ({ ...row, expires }))
    return budget.call((signal) => store.markRelayed(marks, signal, explain))
  }
  const send = async (marks: Map<string, ExpectedRow>, outlast: () => boolean): Promise<void> => {
    const answers = await writeBatch(
      clock,
      [...marks.values()],
      write,
      (reason, count) => logger.warn('rows could not be marked as relayed', { marks: count, reason }),
      outlast,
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
      const outlast = (): boolean => {
        if (!outlasts || budget.over()) return false
        throttled.add(request)
        return true
      }
      const request: Promise<void> = pool.run(() => send(marks, outlast))
      requests.add(request)
      void request.finally(() => {
        requests.delete(request)
        throttled.delete(request)
      })
    }
    await Promise.all(requests)
  }
  return {
    mark: (row) => {
      gathered.set(keyText(row), expectedOf(row))
      if (gathered.size >= ROWS_PER_WRITE) void flush()
    },
    flush,
    failed: (key) => failed.has(keyText(key)),
    outlastThrottling: () => {
      outlasts = true
    },
    caughtUp: async () => {
      while (throttled.size > 0) await Promise.all(throttled)
    },
  }
}
