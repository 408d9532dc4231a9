import { withNonEnumerable } from '../base/hidden-members.ts'
import { watchProperties } from '../base/members.ts'

/** A global symbol, because the CDK and the CLI may have loaded another copy of this package than the consumer. */
export const DEFAULT_CLIENT: symbol = Symbol.for('dynamodb-outbox.default-client')

export function markDefaultClient(ledger: { readonly committer: object }): void {
  const checks = [ledger, ledger.committer].map(watchProperties)
  const isSame = (given: unknown): boolean => given === ledger && checks.every((isUnmodified) => isUnmodified())
  withNonEnumerable(ledger, { [DEFAULT_CLIENT]: isSame })
}

/**
 * Whether this is an unmodified ledger from `createLedger`, without a client of its own. Only that can share
 * transactions with the default outbox: any other may use another account, Region or item format.
 */
export function usesDefaultClient(ledger: unknown): boolean {
  return Object.getOwnPropertyDescriptor(Object(ledger), DEFAULT_CLIENT)?.value(ledger) === true
}
