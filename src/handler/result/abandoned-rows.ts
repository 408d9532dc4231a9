import { isDone } from '../../ledger/format/state.ts'
import type { Attempt, AttemptDependencies } from '../task/task.ts'
import { limitAfterStart, waitUntil } from '../timeout/request-limit.ts'

/**
 * Closes the abandoned rows once the last new name has finished the event. After the rollback of a split, a closed row would
 * tell the former name that all of its work is done. If a request fails, the rows stay listed, and an operator discards them.
 */
export async function closeAbandoned({ versions, clock }: AttemptDependencies, attempt: Attempt): Promise<void> {
  const { abandoned, arrival, claim } = attempt
  if (abandoned === undefined || versions === undefined) return

  const close = async (): Promise<void> => {
    // This read follows the handler's own result. So of two new names that finish together, at least one sees the other.
    const keys = abandoned.otherNewNames
      .filter((name) => !arrival.finishedBy?.has(name))
      .map((name) => ({ id: claim.id, name }))
    const others = keys.length === 0 ? [] : await versions.readRows(keys)
    if ('status' in others || !others.every(isDone)) return

    await Promise.all(abandoned.rows.map((row) => versions.closeRow(row, claim.name)))
  }
  await waitUntil(clock, attempt, limitAfterStart(clock, attempt), close()).catch(() => {})
}
