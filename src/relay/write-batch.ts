import { jitter } from '../backoff.ts'
import type { Clock } from '../clock.ts'
import type { MarkAnswer } from '../table/row-store.ts'

/** The most statements in one `BatchExecuteStatement`. */
export const ROWS_PER_WRITE = 25
/** How often a change is tried. After that, the sweeper handles the row. */
const TRIES = 3

/**
 * Changes up to 25 rows, and tries again those that were busy. Returns the last answer for each row. Never rejects: a
 * request that fails is reported and repeated. The condition makes this safe, even if only the answer was lost.
 */
export async function writeBatch<Row>(
  clock: Clock,
  rows: readonly Row[],
  write: (rows: readonly Row[]) => Promise<readonly MarkAnswer[]>,
  report: (error: unknown, rows: number) => void,
): Promise<ReadonlyMap<Row, MarkAnswer>> {
  const results = new Map<Row, MarkAnswer>()
  let open = rows
  for (let tries = 0; open.length > 0 && tries < TRIES; tries += 1) {
    if (tries > 0) await clock.sleep(jitter(tries, clock.random))
    const answers = await write(open).catch((error: unknown) => void report(error, open.length))
    for (const [n, row] of open.entries()) results.set(row, answers?.[n] ?? 'busy')
    open = open.filter((row) => results.get(row) === 'busy')
  }
  return results
}
