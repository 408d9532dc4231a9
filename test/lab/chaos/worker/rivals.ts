import type { Ledger } from '../../../../src/ledger/ledger.ts'
import type { ProcessContext } from './process-context.ts'

/** Notes each event that a handler skips or stops because of a rival. */
export function notingRivals({ note }: ProcessContext, ledger: Ledger): Ledger {
  const { decline } = ledger
  if (decline === undefined) throw new Error('the ledger supports no filters')
  return {
    ...ledger,
    decline: (claim) => {
      if (claim.skippedFor !== undefined) note({ kind: 'rival', id: claim.id, handler: claim.name })
      return decline(claim)
    },
    fail: (claim, failure) => {
      if (claim.yields) note({ kind: 'rival', id: claim.id, handler: claim.name })
      return ledger.fail(claim, failure)
    },
  }
}
