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
/** Refusals that the attribute may have caused: its syntax, the size of the row, or a policy that lists attributes. */
const INVALID = /^(?:Validation(?:Error|Exception)|AccessDenied)/
const WITHOUT_SENT =
  'DynamoDB refused to store where events were sent; they are delivered, but `verify` cannot follow them'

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

export type MarkerOptions = {
  readonly store: RowStore
  readonly clock: Clock
  readonly budget: TimeBudget
  readonly telemetry: Telemetry
  readonly logger: Logger
  /** How long a relayed row is kept, in seconds. */
  readonly keepSeconds: number
  /** The hashes of the destinations that have a row. Default: none. */
  readonly sentTo?: (row: PendingRow) => readonly string[]
  /** Called after each try that was throttled. */
  readonly onThrottled?: () => void
  /** For a run that never ends: the marks of one iteration of the event loop are sent without a `flush`. */
  readonly flushesItself?: boolean
}

type RowToMark = ExpectedRow & { readonly to: readonly string[] }

export function createMarker(options: MarkerOptions): Marker {
  const { store, clock, budget, telemetry, logger, keepSeconds, sentTo = () => [] } = options
  const pool = createPool(CONCURRENT_REQUESTS)
  const requests = new Set<Promise<void>>()
  /** By key, because a request must not contain a row twice. */
  let gathered = new Map<string, RowToMark>()
  const failed = new Set<string>()
  /** The requests that wait for throttling to end. */
  const throttled = new Set<Promise<void>>()
  let outlasts = false

  /** The sweeper reads from `expires` when a row was marked. So each try has its own time. */
  const write = async (rows: readonly RowToMark[], explain: Explain): Promise<readonly MarkAnswer[]> => {
    const at = clock.now()
    const expires = Math.floor(at / 1000) + keepSeconds
    const marks = rows.map(({ to, ...row }) => ({ ...row, expires, sent: { at, to } }))
    const reasons = new Map<number, string>()
    // DynamoDB can refuse single statements, or the whole request.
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
      // Every event passes here. So if DynamoDB refuses `sent`, delivery must go on without it.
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
