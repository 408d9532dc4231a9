import type { Claim, ClaimRequest } from './claim/decide-claim.ts'
import type { ClaimOutcome, Ledger, LedgerWriteOutcome } from './ledger.ts'

/*
 * Backward compatibility with the `Ledger` interface of an older release, which has `bury` instead of `markDead`, no
 * `look` method, and different status names. One adapter adds the old methods to the built-in ledger. The other
 * converts a user's custom ledger from the old interface.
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

/**
 * Converts a result from a custom ledger that implements the old `Ledger` interface. Maps the old status names, and
 * copies each row's `life` to `round`.
 */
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

  // At the start of a batch, the consumer calls `look` to find events that a crash interrupted, so that it can retry
  // them in isolation. The old interface has no such method. To emulate it, remember each event that `claim` has
  // reported as interrupted (`suspect`), and report it from `look` on its next delivery to this process.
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
