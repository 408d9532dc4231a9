import type { Ledger } from '../../../../src/ledger/ledger.ts'
import { FUNCTION_MS, RENAMED, VERSIONS } from '../plan.ts'
import type { ProcessContext } from './process-context.ts'

/** When this process last got a list that lacked a version, because IAM denied reading it or writing it. */
let lastBlindAt = Number.NEGATIVE_INFINITY

/** Notes each event that a handler skips or stops because of a rival. */
export function notingRivals({ note, trueClock }: ProcessContext, ledger: Ledger): Ledger {
  const { decline } = ledger
  if (decline === undefined) throw new Error('the ledger supports no filters')
  return {
    ...ledger,
    watchVersions: (options) => {
      const watch = ledger.watchVersions(options)
      const list: typeof watch.list = async () => {
        const versions = await watch.list()
        if (!('status' in versions) && versions.length < VERSIONS.length) lastBlindAt = trueClock.now()
        return versions
      }
      return { ...watch, list }
    },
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

/** Call it when a handler starts. docs/reference/guarantees.md allows a second run if its rival may have been unknown. */
export function noteIfUnprotected({ note, trueClock }: ProcessContext, handler: string, id: string): void {
  if (RENAMED.has(handler) && trueClock.now() < lastBlindAt + FUNCTION_MS / 12)
    note({ kind: 'unprotected', id, handler })
}
