import { jitter } from '../backoff.ts'
import type { Clock } from '../clock.ts'
import { errorName } from '../errors.ts'
import { createPool } from '../pool.ts'
import type { PendingRow } from '../table/read-row.ts'
import { keyText, type RowKey } from '../table/row.ts'
import type { RowStore } from '../table/row-store.ts'
import type { Mark } from '../table/transitions.ts'
import type { Logger, Telemetry } from '../telemetry.ts'
import type { TimeBudget } from './time-budget.ts'

/** The most statements in one `BatchExecuteStatement`. */
const MARKS_PER_REQUEST = 25
const CONCURRENT_REQUESTS = 8
/** How often a mark is tried. After that, the sweeper handles the row. */
const MARK_TRIES = 3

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
    for (let tries = 1; marks.size > 0; tries += 1) {
      const answers = await budget
        .call((signal) => store.markRelayed([...marks.values()], signal))
        .catch((error: unknown) => {
          logger.warn('rows could not be marked as relayed', { marks: marks.size, reason: errorName(error) })
          // The error may be temporary, so try again. The condition makes this safe, even if only the answer was lost.
          return Array(marks.size).fill('busy')
        })
      let written = 0
      for (const [n, name] of [...marks.keys()].entries()) {
        const answer = answers[n]
        if (answer === 'busy' && tries < MARK_TRIES) continue
        marks.delete(name)
        if (answer === 'written') written += 1
        if (answer === 'written' || answer === 'stale') failed.delete(name)
        else {
          telemetry.count('markFailed')
          failed.add(name)
        }
      }
      if (written > 0) telemetry.count('relayed', written)
      if (marks.size > 0) await clock.sleep(jitter(tries, clock.random))
    }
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
    mark: ({ pk, sk, shard, storedId, redrives, redrivesStored }) => {
      const expires = Math.floor(clock.now() / 1000) + keepSeconds
      gathered.set(keyText({ pk, sk }), { pk, sk, shard, storedId, redrives, redrivesStored, expires })
      if (gathered.size >= MARKS_PER_REQUEST) void flush()
    },
    flush,
    failed: (key) => failed.has(keyText(key)),
  }
}
