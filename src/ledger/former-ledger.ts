import type { Claim, ClaimRequest } from './decide-claim.ts'
import type { ClaimOutcome, Ledger, LedgerWriteOutcome } from './ledger.ts'

/*
 * Adapters in both directions between the current `Ledger` and the legacy interface (commit cf28da9), which has `bury`
 * instead of `markDead`, no `look`, and different status names.
 */

/** @deprecated Use the members of `Ledger`. */
export type FormerMembers = {
  /** @deprecated Use `committer.kind`. */
  readonly kind: Ledger['committer']['kind']
  /** @deprecated Use `markDead`. */
  readonly bury: Ledger['markDead']
  /** @deprecated Pass `{ due, reason }` as the second argument. */
  readonly release: (claim: Claim, due: number) => Promise<LedgerWriteOutcome>
}

/**
 * Adds the deprecated method names and signatures to a ledger, so that code written for older releases keeps working.
 */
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

/** Converts an outcome from a legacy ledger: maps the old status names, and copies each row's `life` to `round`. */
function fromLegacyOutcome<Outcome extends ClaimOutcome | LedgerWriteOutcome>(outcome: Outcome): Outcome {
  const rows = Object.entries(outcome).flatMap(([name, row]) =>
    row?.life === undefined ? [] : [[name, { round: row.life, runs: 1, ...row }]],
  )
  return { ...outcome, ...Object.fromEntries(rows), status: STATUSES[outcome.status] ?? outcome.status }
}

/**
 * Adapts a custom ledger that implements the legacy interface to the current one. Returns any other ledger unchanged.
 */
export function currentLedger(ledger: Ledger): Ledger {
  const former = ledger as Ledger & FormerMembers
  if (typeof former?.bury !== 'function' || typeof ledger.markDead === 'function') return ledger
  // The consumer calls `look` to find events that a crash interrupted, but a legacy ledger has no such method. Emulate
  // it by remembering the events for which `claim` returned `suspect`. Their next delivery to this process then runs in
  // isolation.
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
