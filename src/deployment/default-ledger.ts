import { withNonEnumerable } from '../base/hidden-members.ts'

/** A global symbol, because the CDK and the CLI may have loaded another copy of this package than the consumer. */
const DEFAULT_CLIENT: symbol = Symbol.for('dynamodb-outbox.default-client')

export function markDefaultClient(ledger: object): void {
  withNonEnumerable(ledger, { [DEFAULT_CLIENT]: (given: unknown): boolean => given === ledger })
}

/**
 * Whether this ledger comes straight from `createLedger`, without a client of its own. Only that can share transactions
 * with the default outbox: any other may use another account, Region or item format.
 */
export function usesDefaultClient(ledger: unknown): boolean {
  return Object.getOwnPropertyDescriptor(Object(ledger), DEFAULT_CLIENT)?.value(ledger) === true
}
