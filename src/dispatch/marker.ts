import { dynamoReason } from '../aws/unusable-key.ts'
import { type Clock, nextImmediate } from '../base/clock.ts'
import { errorName, isAccessDenied } from '../base/errors.ts'
import { createPool } from '../base/pool.ts'
import type { Logger, Telemetry } from '../base/telemetry.ts'
import type { TimeBudget } from '../base/time-budget.ts'
import { type ExpectedRow, expectedOf } from '../table/guard.ts'
import type { PendingRow } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'
import type { MarkAnswer, OnRowFailure, RowStore } from '../table/row-store.ts'
import { ROWS_PER_WRITE, writeBatch } from './write-batch.ts'

const CONCURRENT_REQUESTS = 8
/**
 * Whether the relay retries marking a row as relayed after this error, this time without the optional attribute `sent`.
 * That attribute records when and where the event was sent. It may have made the item too large, needed unsupported
 * syntax, or been denied by an IAM policy.
 */
const mayBeDueToSent = (reason: string): boolean =>
  /^Validation(?:Error|Exception)/.test(reason) || isAccessDenied(reason)

const WITHOUT_SENT =
  'DynamoDB refused to store where events were sent; they are delivered, but `verify` cannot follow them'

/** Marks outbox rows as relayed, in batches of up to 25 per request. */
export type Marker = {
  /**
   * Queues the write that marks a row as relayed. Call it once every destination has accepted the row. The queued
   * writes are sent when there are 25, or on `flush`.
   */
  readonly mark: (row: PendingRow) => void
  /**
   * Like `mark`, for a long-running process. The write needs no `flush`, and its result is returned instead of being
   * kept for `failed`. Never rejects.
   */
  readonly markSoon: (row: PendingRow) => Promise<MarkAnswer>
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
   * Resolves once no write is being retried because of throttling, and no full batch of `markSoon` is waiting to be
   * sent. Await this before you read more rows to send. Never rejects.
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
  /** Replaces `keepSeconds` in a worker, which outlives changes of that setting. */
  readonly currentKeepSeconds?: () => number
  /**
   * Returns a hash for each destination that received a row's event. The hashes are stored in the row's attribute
   * `sent`, for the `verify` command. Default: none.
   */
  readonly sentTo?: (row: PendingRow) => readonly string[]
  /** The version of the worker that marks the rows. It is stored along with `sent`. */
  readonly worker?: string | undefined
  /** Called after each write attempt that DynamoDB throttled. */
  readonly onThrottled?: () => void
  /** Aborts when the process shuts down. If writes are failing then, the remaining rows are left pending. */
  readonly stop?: AbortSignal | undefined
}

type RowToMark = {
  readonly row: ExpectedRow
  readonly to: readonly string[]
  readonly answer: PromiseWithResolvers<MarkAnswer> | undefined
}

export function createMarker(options: MarkerOptions): Marker {
  const { store, clock, budget, telemetry, logger, keepSeconds, worker, sentTo = () => [] } = options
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
  let sendsByItself = false
  let isFailing = false

  /**
   * Makes one attempt to mark the rows as relayed. The TTL (`expires`) is recalculated for each attempt, because the
   * sweeper subtracts the retention period from it to learn when a row was marked.
   */
  const write = async (rows: readonly RowToMark[], explain: OnRowFailure): Promise<readonly MarkAnswer[]> => {
    const at = clock.now()
    const expires = Math.floor(at / 1000) + (options.currentKeepSeconds?.() ?? keepSeconds)
    const marks = rows.map(({ row, to }) => ({ ...row, expires, sent: { at, to }, ...(worker && { worker }) }))

    const reasons = new Map<number, string>()
    // DynamoDB can reject individual statements or the whole request. Treat a rejected request as if each of its
    // statements had been rejected.
    const refuseAll = (error: unknown): readonly MarkAnswer[] => {
      if (!mayBeDueToSent(dynamoReason(error))) throw error
      for (const n of marks.keys()) reasons.set(n, errorName(error))
      return marks.map(() => 'failed')
    }
    const first = budget.call((signal) => store.markRelayed(marks, signal, (n, reason) => void reasons.set(n, reason)))
    const answers = [...(await first.catch(refuseAll))]

    const refused = marks.flatMap(({ sent: _, ...plain }, n) =>
      answers[n] === 'failed' && mayBeDueToSent(reasons.get(n) ?? '') ? [{ plain, n }] : [],
    )
    if (refused.length > 0) {
      // Retry without the attribute `sent`, which only records when and where the event was sent. A row that cannot be
      // marked as relayed is sent over and over, so this optional attribute must not block the write.
      const plainMarks = refused.map(({ plain }) => plain)
      const again = await budget.call((signal) => store.markRelayed(plainMarks, signal))
      for (const [k, { n }] of refused.entries()) answers[n] = again[k] ?? 'failed'
      if (again.includes('written')) {
        telemetry.count('untraced', again.filter((answer) => answer === 'written').length)
        logger.warn(WITHOUT_SENT, { marks: refused.length, reason: reasons.get(refused[0]?.n ?? 0) })
      }
    }

    for (const [n, reason] of reasons) if (answers[n] !== 'written' && answers[n] !== 'stale') explain(n, reason)
    return answers
  }

  const writeUnlessStopped: typeof write = async (rows, explain) => {
    if (options.stop?.aborted && isFailing) return rows.map(() => 'failed')

    let answers: readonly MarkAnswer[] = []
    try {
      answers = await write(rows, explain)
      return answers
    } finally {
      isFailing = !answers.includes('written') && !answers.includes('stale')
    }
  }

  const send = async (marks: Map<string, RowToMark>, outlast: () => boolean): Promise<void> => {
    const answers = await writeBatch(
      clock,
      [...marks.values()],
      writeUnlessStopped,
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
        if (mark.answer === undefined) failed.add(name)
      }
      mark.answer?.resolve(answer ?? 'failed')
    }
    if (written > 0) telemetry.count('relayed', written)
  }

  const sendGathered = (): void => {
    if (gathered.size === 0) return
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
      if (sendsByItself) sendIfFree()
    })
  }

  // While all requests are in use, rows keep gathering. So a slow table gets fuller batches instead of a longer queue.
  const sendIfFree = (): void => {
    if (requests.size < CONCURRENT_REQUESTS) sendGathered()
  }

  const gather = (row: PendingRow, answer?: RowToMark['answer']): void => {
    const name = keyText(row)
    gathered.set(name, { row: expectedOf(row), to: sentTo(row), answer: answer ?? gathered.get(name)?.answer })
    if (gathered.size >= ROWS_PER_WRITE) sendGathered()
  }

  return {
    mark: (row) => gather(row),
    markSoon: (row) => {
      sendsByItself = true
      const answer = gathered.get(keyText(row))?.answer ?? Promise.withResolvers<MarkAnswer>()
      gather(row, answer)
      void nextImmediate().then(sendIfFree)
      return answer.promise
    },
    flush: async () => {
      sendGathered()
      await Promise.all(requests)
    },
    failed: (key) => failed.has(keyText(key)),
    outlastThrottling: () => {
      outlasts = true
    },
    caughtUp: async () => {
      while (throttled.size > 0) await Promise.all(throttled)
      while (sendsByItself && requests.size > CONCURRENT_REQUESTS) await Promise.race(requests)
    },
  }
}
