import { Stack } from 'aws-cdk-lib'
import type { IConstruct } from 'constructs'
import { sharedWeakMap } from '../shared-state.ts'
import { topLevelStack } from '../stacks.ts'

const stacks = sharedWeakMap<IConstruct, Set<string>>('verifier-stacks')

/** Records that this verifier was granted the consumer's ledger. */
export function noteVerifier(consumer: IConstruct, verifier: IConstruct): void {
  const stack = topLevelStack(Stack.of(verifier))
  if (stack !== topLevelStack(Stack.of(consumer)))
    stacks.set(consumer, (stacks.get(consumer) ?? new Set<string>()).add(stack.stackName))
}

/** The names of the other stacks whose verifiers may read the consumer's ledger, or undefined if there are none. */
export function verifierStacksOf(consumer: IConstruct): readonly string[] | undefined {
  const names = stacks.get(consumer)
  return names && [...names]
}
