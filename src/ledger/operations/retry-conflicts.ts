import type { Clock } from '../../base/clock.ts'
import { classifyError } from '../../transaction/failures/classify-error.ts'

const WAITS_MS: readonly number[] = [200, 400, 800, 1600, 2000]

/**
 * Retries an operator's write for about 5 seconds while a transaction has locked one of its items, then rejects with
 * the AWS SDK's error. Unlike a consumer, a command gets no redelivery. `actions` is the number of items in the write.
 */
export async function retryConflicts<Result>(
  clock: Clock,
  actions: number,
  write: () => Promise<Result>,
): Promise<Result> {
  for (const ms of WAITS_MS) {
    try {
      return await write()
    } catch (error) {
      const { name, reasons = [] } = classifyError(error, actions)
      const isConflict =
        name === 'TransactionConflictException' || reasons.some(({ code }) => code === 'TransactionConflict')
      if (!isConflict) throw error
      await clock.sleep(ms)
    }
  }
  return write()
}
