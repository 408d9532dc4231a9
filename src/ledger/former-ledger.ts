import type { Claim, ClaimRequest } from './decide-claim.ts'
import type { ClaimOutcome, Ledger, LedgerWriteOutcome } from './ledger.ts'

/* In commit cf28da9, a ledger has `bury`, no `look`, and other words. These adapters lead both ways. */

/** @deprecated Use the members of `Ledger`. */
export type FormerMembers = {
  /** @deprecated Use `committer.kind`. */
  readonly kind: Ledger['committer']['kind']
  /** @deprecated Use `markDead`. */
  readonly bury: Ledger['markDead']
  /** @deprecated Give `{ due, reason }`. */
  readonly release: (claim: Claim, due: number) => Promise<LedgerWriteOutcome>
}

/** Lets a program call a ledger of today with the former names. */
export function withFormerMembers(ledger: Ledger): Ledger & FormerMembers {
  return {
    ...ledger,
    kind: ledger.committer.kind,
    bury: ledger.markDead,
    claim: (request) => ledger.claim(request.round === undefined ? { ...request, round: request.life ?? 0 } : request),
    release: (claim, wait) =>
      ledger.release(claim, typeof wait === 'number' ? { due: wait, reason: 'released' } : wait),
  }
}

const STATUSES: Readonly<Record<string, string>> = { settled: 'written', lost: 'stale', 'wait-alone': 'suspect' }

/** Translates the status of an outcome, and gives the row in it a `round`. */
function fromLegacyOutcome<Outcome extends ClaimOutcome | LedgerWriteOutcome>(outcome: Outcome): Outcome {
  const rows = Object.entries(outcome).flatMap(([name, row]) =>
    row?.life === undefined ? [] : [[name, { round: row.life, runs: 1, ...row }]],
  )
  return { ...outcome, ...Object.fromEntries(rows), status: STATUSES[outcome.status] ?? outcome.status }
}

/** Lets today's code use a ledger that a user wrote with the former names. Returns any other ledger as it is. */
export function currentLedger(ledger: Ledger): Ledger {
  const former = ledger as Ledger & FormerMembers
  if (typeof former?.bury !== 'function' || typeof ledger.markDead === 'function') return ledger
  // Such a ledger names a suspect only when it is claimed. The next delivery to this process then runs it alone.
  const suspects = new Set<string>()
  const keyOf = ({ id, name }: ClaimRequest): string => `${id} ${name}`
  return {
    tableName: 'own ledger',
    committer: former.committer,
    completion: (claim) => former.completion(claim),
    look: async (requests) =>
      requests.map((request) =>
        suspects.has(keyOf(request))
          ? { status: 'suspect' }
          : { status: 'free', state: { status: 'running', attempts: 0, round: request.round, runs: 1 } },
      ),
    claim: async (request) => {
      const outcome = fromLegacyOutcome(await former.claim({ ...request, life: request.round }))
      if (outcome.status === 'suspect') suspects.add(keyOf(request))
      else suspects.delete(keyOf(request))
      return outcome
    },
    renew: async () => ({ status: 'unavailable', reason: 'LedgerHasNoRenew' }),
    complete: (claim) => former.complete(claim).then(fromLegacyOutcome),
    fail: (claim, failure) => former.fail(claim, failure).then(fromLegacyOutcome),
    release: (claim, { due }) => former.release(claim, due).then(fromLegacyOutcome),
    markDead: (exhausted) => former.bury(Object.assign({ life: exhausted.round }, exhausted)).then(fromLegacyOutcome),
  }
}
