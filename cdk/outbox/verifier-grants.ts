import { Names, Stack } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import { type IGrantable, type IRole, ManagedPolicy, Policy, type PolicyStatement } from 'aws-cdk-lib/aws-iam'
import type { Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { LEDGER_TABLE } from '../../src/table/definition.ts'
import type { OutboxConsumer } from '../consumer/outbox-consumer.ts'
import { isElsewhere } from '../destinations/routes.ts'
import { ACTIONS, allow } from '../grants.ts'
import { INLINE_LIMITS, MANAGED_CHARACTERS, MAX_MANAGED } from '../operator-policies.ts'
import { policyLength, policyUse, statementsOf } from '../role-policies.ts'
import { usesStackOf } from '../stacks.ts'

/** Stacks deploy one by one. So a new consumer's policy can arrive before another one has become a managed policy. */
const SPARE_CHARACTERS = 600

/**
 * Returns a function that lets the verifier read the ledgers of consumers. The grants fill the inline policies of its
 * role, and then managed policies. A consumer whose stack uses the outbox has its policy there, because two stacks cannot
 * refer to each other.
 */
export function createLedgerGrants(
  verifier: LambdaFunction,
  outboxTable: ITable,
): (consumers: readonly OutboxConsumer[]) => void {
  const role = verifier.role as IRole
  const suffix = verifier.node.addr.slice(-8)
  const granted = new Set<OutboxConsumer>()
  const newest = new Map<Stack, ManagedPolicy>()

  /** One statement, because each further one takes room from other consumers. */
  const grant = ({ ledgerTable: { tableArn, encryptionKey } }: OutboxConsumer, grantee: IGrantable): void => {
    allow(grantee, ACTIONS.verifyLedger, tableArn, `${tableArn}/index/${LEDGER_TABLE.index?.name}`)
    if (encryptionKey !== outboxTable.encryptionKey) encryptionKey?.grant(grantee, ...ACTIONS.receiveKey)
  }

  const managedPolicy = (consumer: OutboxConsumer, isApart: boolean, added: readonly PolicyStatement[]) => {
    const stack = Stack.of(isApart ? consumer : verifier)
    const earlier = newest.get(stack)
    if (earlier && policyLength(earlier, [...statementsOf(earlier.document), ...added]) <= MANAGED_CHARACTERS)
      return earlier
    // Not in the function: it would then wait for this policy, and so for the consumer.
    const [scope, id] = isApart ? [consumer, suffix] : [verifier.node.scope ?? stack, consumer.node.addr.slice(-8)]
    const policy = new ManagedPolicy(scope, `VerifierLedgers${id}`, { roles: [role] })
    newest.set(stack, policy)
    return policy
  }

  const add = (consumer: OutboxConsumer): void => {
    const isApart = usesStackOf(consumer, verifier)
    // The default name is unique only within one stack, but the role gets policies from several.
    const policyName = Names.uniqueResourceName(consumer, { maxLength: 100 }) + suffix
    const policy = new Policy(consumer, `Verifier${suffix}`, { policyName })
    if (isApart) grant(consumer, policy)
    else consumer.grantVerify(policy)
    const statements = statementsOf(policy.document)
    const { inline, managed } = policyUse(role)
    const room = INLINE_LIMITS.role - inline - (managed < MAX_MANAGED ? SPARE_CHARACTERS : 0)
    const fitsInline = policyLength(policy, statements) <= room
    if (fitsInline && isApart) {
      role.attachInlinePolicy(policy)
      return
    }
    consumer.node.tryRemoveChild(policy.node.id)
    if (fitsInline) consumer.grantVerify(verifier)
    else managedPolicy(consumer, isApart, statements).addStatements(...statements)
  }

  return (consumers) => {
    // SSM does not list a consumer of another account or Region here.
    const open = consumers.filter((one) => !granted.has(one) && !isElsewhere(one.queue, Stack.of(verifier)))
    // Those in other stacks come first, because the others can share a managed policy.
    const rank = (one: OutboxConsumer): number => (usesStackOf(one, verifier) ? 0 : 1)
    for (const consumer of open.toSorted((a, b) => rank(a) - rank(b))) {
      granted.add(consumer)
      add(consumer)
    }
  }
}
