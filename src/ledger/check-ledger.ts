import { invalidSetting } from '../base/options.ts'
import type { Ledger } from './ledger.ts'

/** Leaves out `tableName`, because reading it throws while its environment variable is missing. */
const MEMBERS = {
  look: true,
  claim: true,
  claimNew: true,
  withdraw: true,
  renew: true,
  complete: true,
  decline: true,
  fail: true,
  release: true,
  markDead: true,
  completion: true,
  nextPage: true,
  pageEvents: true,
  noteOutOfTime: true,
  limits: true,
  committer: true,
  letters: true,
  pauses: true,
  noteManifest: true,
  noteDenial: true,
  watchVersions: true,
  swapWorkerName: true,
} satisfies Record<Exclude<keyof Ledger, 'tableName'>, true>

/** Throws `INVALID_SETTING` unless the ledger is complete. A partial one would fail only once an event needs the rest. */
export function checkLedger(ledger: Ledger): void {
  const isComplete = Object.keys(MEMBERS).every((name) => Reflect.get(Object(ledger), name))
  if (!isComplete) throw invalidSetting('ledger', 'must be made by createLedger, from the same version of this package')
}
