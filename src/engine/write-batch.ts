import { THROTTLING } from '../aws/throttling.ts'
import { jitter } from '../base/backoff.ts'
import type { Clock } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import type { Explain, MarkAnswer } from '../table/row-store.ts'

/** The most statements in one `BatchExecuteStatement`. */
export const ROWS_PER_WRITE = 25
/** How often a change is tried. After that, the sweeper handles the row. */
const TRIES = 3
/** Between two tries, in ms. With longer pauses, hand-overs pile up. With shorter ones, writers get too little of the table. */
const LONGEST_PAUSE_MS = 500

/**
 * Changes up to 25 rows, and tries again those that were busy or throttled. Returns the last answer for each row. Never
 * rejects: a request that fails is reported and repeated. The condition makes this safe, even if only the answer was lost.
 * DynamoDB refuses single statements without an error. Each reason for that is reported once, if it was a row's last answer.
 *
 * `outlast` is called after each try that was throttled. If it returns true, that try does not count.
 */
export async function writeBatch<Row>(
  clock: Clock,
  rows: readonly Row[],
  write: (rows: readonly Row[], explain: Explain) => Promise<readonly MarkAnswer[]>,
  report: (reason: string, rows: number) => void,
  outlast: () => boolean = () => false,
): Promise<ReadonlyMap<Row, MarkAnswer>> {
  const results = new Map<Row, MarkAnswer>()
  const reasons = new Map<Row | undefined, string>()
  let open = rows
  let isReported = false
  const answersTo = (error: unknown): readonly MarkAnswer[] => {
    const isThrottled = THROTTLING.includes(errorName(error))
    // Throttling can last for hundreds of tries.
    if (!(isThrottled && isReported)) report(errorName(error), open.length)
    isReported ||= isThrottled
    return open.map(() => (isThrottled ? 'throttled' : 'busy'))
  }
  for (let tries = 0, counted = 0; open.length > 0 && counted < TRIES; tries += 1) {
    if (tries > 0) await clock.sleep(jitter(tries, clock.random, { capMs: LONGEST_PAUSE_MS }))
    const tried = open
    for (const row of tried) reasons.delete(row)
    const answers = await write(tried, (n, reason) => reasons.set(tried[n], reason)).catch(answersTo)
    for (const [n, row] of open.entries()) results.set(row, answers[n] ?? 'busy')
    open = open.filter((row) => results.get(row) === 'busy' || results.get(row) === 'throttled')
    if (!(answers.includes('throttled') && outlast())) counted += 1
  }
  const all = [...reasons.values()]
  for (const reason of new Set(all)) report(reason, all.filter((other) => other === reason).length)
  return results
}
