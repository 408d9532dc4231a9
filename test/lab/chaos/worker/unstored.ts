import type { Claim } from '../../../../src/ledger/claim/decide-claim.ts'
import type { Ledger, LedgerWriteOutcome } from '../../../../src/ledger/ledger.ts'
import type { ProcessContext } from './process-context.ts'

/**
 * A consumer retries a failed ledger write until its lease has less than this left, in ms. That is its longest backoff
 * (5 s), plus the time from the invocation's deadline to the end of the lease (3 s).
 */
const LAST_TRY_MS = 8000

/** The chaos test never injects these errors, so they point to a bug in the package. */
const BUG = /Validation|UnreadableRow|TypeError/

/**
 * Writes a journal line if the ledger does not accept the result of a retry in isolation. The next process cannot tell
 * this from a crash, so it uses up an attempt, as docs/reference/guarantees.md says.
 *
 * A consumer that sends no result, or stops retrying too early, gets no such line, so the audit reports it.
 */
export function notingUnstored({ note, clock }: Pick<ProcessContext, 'note' | 'clock'>, ledger: Ledger): Ledger {
  const isUnstored = (claim: Claim, outcome: LedgerWriteOutcome): boolean => {
    if (outcome.status === 'written') return false
    if (outcome.status === 'unavailable') return !BUG.test(outcome.reason) && claim.lease - clock.now() <= LAST_TRY_MS
    const { attempts = 0, changed = 0 } = outcome.entry ?? {}
    // Another process has counted a crash, and by its clock the lease had expired. By ours, it has not.
    return attempts > claim.attempts && changed >= claim.lease && clock.now() < claim.lease
  }
  const watch =
    <More extends unknown[]>(write: (claim: Claim, ...more: More) => Promise<LedgerWriteOutcome>) =>
    async (claim: Claim, ...more: More): Promise<LedgerWriteOutcome> => {
      const outcome = await write(claim, ...more)
      if (claim.status === 'alone' && isUnstored(claim, outcome))
        note({ kind: 'unstored', id: claim.id, handler: claim.name, token: claim.token })
      return outcome
    }
  const { decline, limits } = ledger
  if (decline === undefined || limits === undefined) throw new Error('the ledger supports no filters or rate limits')
  return {
    ...ledger,
    complete: watch(ledger.complete),
    decline: watch(decline),
    fail: watch(ledger.fail),
    release: watch(ledger.release),
    limits: { ...limits, awaitTurn: watch(limits.awaitTurn) },
  }
}
