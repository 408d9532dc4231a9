import { THROTTLING_CODES } from '../aws/throttling.ts'
import { dynamoReason } from '../aws/unusable-key.ts'
import { jitter } from '../base/backoff.ts'
import type { Clock } from '../base/clock.ts'
import { errorName } from '../base/errors.ts'
import type { MarkAnswer, OnRowFailure } from '../table/row-store.ts'

/** The maximum number of statements in one `BatchExecuteStatement` request. */
export const ROWS_PER_WRITE = 25
/** The maximum number of attempts to update a row. After that, the row is left to the sweeper. */
const TRIES = 3
/**
 * The maximum backoff between write attempts, in milliseconds. A longer backoff would slow the relay down, so that busy
 * groups would pile up in its internal SQS queue. With a shorter one, the retries would leave producers too little of
 * the table's write capacity.
 */
const LONGEST_PAUSE_MS = 500

/**
 * Updates up to 25 rows. An update that is throttled or hits a transient error gets up to three attempts. The writes
 * are conditional, so a retry is safe even if only the response was lost. Returns the last result for each row, and
 * never rejects.
 *
 * `report` is called when a whole request fails. After the last attempt, it is also called once for each distinct error
 * of individual rows.
 *
 * `outlast` is called after each throttled attempt. If it returns true, that attempt is not counted.
 */
export async function writeBatch<Row>(
  clock: Clock,
  rows: readonly Row[],
  write: (rows: readonly Row[], explain: OnRowFailure) => Promise<readonly MarkAnswer[]>,
  report: (reason: string, rows: number) => void,
  outlast: () => boolean = () => false,
): Promise<ReadonlyMap<Row, MarkAnswer>> {
  const results = new Map<Row, MarkAnswer>()
  const reasons = new Map<Row | undefined, string>()
  let open = rows
  let isReported = false

  const answersTo = (error: unknown): readonly MarkAnswer[] => {
    const isThrottled = THROTTLING_CODES.includes(errorName(error))
    // Report throttling only once, because it can last for hundreds of attempts.
    if (!(isThrottled && isReported)) report(dynamoReason(error), open.length)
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
