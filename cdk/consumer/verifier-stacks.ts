import { Stack } from 'aws-cdk-lib'
import type { IGrantable, IPrincipal } from 'aws-cdk-lib/aws-iam'
import type { IFunction } from 'aws-cdk-lib/aws-lambda'
import type { IConstruct } from 'constructs'
import { sharedWeakMap } from '../shared-state.ts'
import { topLevelStack } from '../stacks.ts'

/* A verifier learns from a consumer's SSM parameter whether it was granted the ledger, so that it need not try. */

/** The verifiers of each top-level stack. */
const verifiers = sharedWeakMap<Stack, readonly IFunction[]>('verifiers')
/** Who may read each consumer's ledger as a verifier does. */
const readers = sharedWeakMap<IConstruct, readonly IPrincipal[]>('ledger-readers')

const stackOf = (construct: IConstruct): Stack => topLevelStack(Stack.of(construct))

export function registerVerifier(verifier: IFunction): void {
  const stack = stackOf(verifier)
  verifiers.set(stack, [...(verifiers.get(stack) ?? []), verifier])
}

export function noteLedgerGrant(consumer: IConstruct, { grantPrincipal }: IGrantable): void {
  readers.set(consumer, [...(readers.get(consumer) ?? []), grantPrincipal])
}

/** The value of `verifierStacks` in the consumer's SSM parameter. */
export function verifierStacksOf(consumer: IConstruct): readonly string[] | undefined {
  const own = stackOf(consumer)
  const isGranted = ({ grantPrincipal }: IFunction): boolean => readers.get(consumer)?.includes(grantPrincipal) === true
  const granted = consumer.node.root.node
    .findAll()
    .filter((one) => Stack.isStack(one))
    .filter((stack) => verifiers.get(stack)?.some(isGranted))

  const isDefault = granted.every((stack) => stack === own) && (granted.length > 0 || !verifiers.has(own))
  return isDefault ? undefined : granted.map(({ stackName }) => stackName)
}
