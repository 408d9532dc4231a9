import type { IConstruct } from 'constructs'
import { sharedWeakMap } from '../shared-state.ts'

/** The consumers whose ledger a verifier was granted. Their SSM parameter says so, as `verifiable`. */
const verifiable = sharedWeakMap<IConstruct, true>('verifiable')

export function markVerifiable(consumer: IConstruct): void {
  verifiable.set(consumer, true)
}

export function isVerifiable(consumer: IConstruct): boolean {
  return verifiable.has(consumer)
}
