import { type Clock, nextImmediate } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import { createPool } from '../base/pool.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import { type ExpectedRow, expectedOf } from '../table/guard.ts'
import type { PendingRow } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'
import type { Explain, MarkAnswer, RowStore } from '../table/row-store.ts'
import { ROWS_PER_WRITE, writeBatch } from './write-batch.ts'

const CONCURRENT_REQUESTS = 8
/**
 * The errors after which the relay retries marking a row as relayed, this time without the optional attribute `sent`.
 * That attribute records when and where the event was sent. It may have made the item too large, needed unsupported
 * syntax, or been denied by an IAM policy.
 */
const INVALID = /^(?:Validation(?:Error|Exception)|AccessDenied)/
const WITHOUT_SENT =
  'DynamoDB refused to store where events were sent; they are delivered, but `verify` cannot follow them'

/** Marks outbox rows as relayed, in batches of up to 25 per request. */
export type Marker = {
  /**
   * Queues the write that marks a row as relayed. Call it once every destination has accepted the row. The queued
   * writes are sent when there are 25, or on `flush`.
   */
  readonly mark: (row: PendingRow) => void
  /** Sends the queued writes, and waits for all outstanding writes to finish. Never rejects. */
  readonly flush: () => Promise<void>
  /**
   * Whether the latest attempt to mark this row as relayed failed. The row then stays pending, and its event is sent
   * again as a harmless duplicate. It does not count as a failure if another process changed the row first.
   */
  readonly failed: (key: RowKey) => boolean
  /**
   * From this call on, throttled writes are retried until the invocation's deadline, instead of only three times.
   * Giving up would leave the row pending, so its event would be sent again and cause another throttled write.
   *
   * Do not call this while processing a DynamoDB Streams batch, because the retries would block the whole shard.
   */
  readonly outlastThrottling: () => void
  /**
   * Resolves once no write is being retried because of throttling. Await this before you read more rows to send. Never
   * rejects.
   */
  readonly caughtUp: () => Promise<void>
}

export type MarkerOptions = {
  readonly store: RowStore
  readonly clock: Clock
  readonly budget: TimeBudget
  readonly telemetry: Telemetry
  readonly logger: Logger
  /** How long a relayed row is kept, in seconds. */
  readonly keepSeconds: number
  /**
   * Returns a hash for each destination that received a row's event. The hashes are stored in the row's attribute
   * `sent`, for the `verify` command. Default: none.
   */
  readonly sentTo?: (row: PendingRow) => readonly string[]
  /** Called after each write attempt that DynamoDB throttled. */
  readonly onThrottled?: () => void
  /**
   * Whether to flush queued writes automatically, in the next iteration of the event loop. Long-running workers need
   * this. A Lambda function calls `flush` before it returns instead.
   */
  readonly flushesItself?: boolean
}

type RowToMark = ExpectedRow & { readonly to: readonly string[] }

export function createMarker(options: MarkerOptions): Marker {
  const { store, clock, budget, telemetry, logger, keepSeconds, sentTo = () => [] } = options
  const pool = createPool(CONCURRENT_REQUESTS)
  const requests = new Set<Promise<void>>()
  /**
   * The rows that are waiting to be marked as relayed. They are deduplicated by key, because a batch request must not
   * contain a row twice.
   */
  let gathered = new Map<string, RowToMark>()
  const failed = new Set<string>()
  /** The requests that are being retried because of throttling. */
  const throttled = new Set<Promise<void>>()
  let outlasts = false

  /**
   * Makes one attempt to mark the rows as relayed. The TTL (`expires`) is recalculated for each attempt, because the
   * sweeper subtracts the retention period from it to learn when a row was marked.
   */
  const write = async (rows: readonly RowToMark[], explain: Explain): Promise<readonly MarkAnswer[]> => {
    const at = clock.now()
    const expires = Math.floor(at / 1000) + keepSeconds
    const marks = rows.map(({ to, ...row }) => ({ ...row, expires, sent: { at, to } }))
    const reasons = new Map<number, string>()
    // DynamoDB can reject individual statements or the whole request. Treat a rejected request as if each of its
    // statements had been rejected.
    const refuseAll = (error: unknown): readonly MarkAnswer[] => {
      if (!INVALID.test(errorName(error))) throw error
      for (const n of marks.keys()) reasons.set(n, errorName(error))
      return marks.map(() => 'failed')
    }
    const first = budget.call((signal) => store.markRelayed(marks, signal, (n, reason) => void reasons.set(n, reason)))
    const answers = [...(await first.catch(refuseAll))]
    const refused = marks.flatMap(({ sent: _, ...plain }, n) =>
      answers[n] === 'failed' && INVALID.test(reasons.get(n) ?? '') ? [{ plain, n }] : [],
    )
    if (refused.length > 0) {
      // Retry without the attribute `sent`, which only records when and where the event was sent. A row that cannot be
      // marked as relayed is sent over and over, so this optional attribute must not block the write.
      const again = await budget.call((signal) =>
        store.markRelayed(
          refused.map(({ plain }) => plain),
          signal,
        ),
      )
      for (const [k, { n }] of refused.entries()) answers[n] = again[k] ?? 'failed'
      if (again.includes('written')) {
        telemetry.count('untraced', again.filter((answer) => answer === 'written').length)
        logger.warn(WITHOUT_SENT, { marks: refused.length, reason: reasons.get(refused[0]?.n ?? 0) })
      }
    }
    for (const [n, reason] of reasons) if (answers[n] !== 'written' && answers[n] !== 'stale') explain(n, reason)
    return answers
  }
  const send = async (marks: Map<string, RowToMark>, outlast: () => boolean): Promise<void> => {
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
        options.onThrottled?.()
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
      if (options.flushesItself) void nextImmediate().then(flush)
      gathered.set(keyText(row), { ...expectedOf(row), to: sentTo(row) })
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
