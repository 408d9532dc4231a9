import { Names, Stack } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import { type IGrantable, type IRole, ManagedPolicy, Policy, type PolicyStatement } from 'aws-cdk-lib/aws-iam'
import type { Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import { LEDGER_TABLE } from '../../src/table/definition.ts'
import type { OutboxConsumer } from '../consumer/outbox-consumer.ts'
import { isCrossEnvironment } from '../destinations/routes.ts'
import { ACTIONS, grantActions } from '../grants.ts'
import { INLINE_LIMITS, MANAGED_CHARACTERS, MAX_MANAGED } from '../operator-policies.ts'
import { policyLength, policyUse, statementsOf } from '../role-policies.ts'
import { usesStackOf } from '../stacks.ts'

/**
 * How many characters of the verifier role's inline policy quota to leave unused. A deployment can briefly need more
 * than its end state: one stack may add an inline policy to the role before another stack has removed its old one.
 */
const SPARE_CHARACTERS = 600

/**
 * Returns a function that lets the verifier read the consumers' ledger tables. The grants use inline policies up to
 * IAM's size limit, and then managed policies. If a consumer's stack depends on the outbox's stack, the policy is
 * created in the consumer's stack, to avoid a circular dependency.
 */
export function createLedgerGrants(
  verifier: LambdaFunction,
  outboxTable: ITable,
): (consumers: readonly OutboxConsumer[]) => void {
  const role = verifier.role as IRole
  const suffix = verifier.node.addr.slice(-8)
  const granted = new Set<OutboxConsumer>()
  const newest = new Map<Stack, ManagedPolicy>()

  /**
   * Grants read access to a ledger table and its index in a single statement, to save space: all consumers share the
   * policy size limit of the verifier's role.
   */
  const grant = ({ ledgerTable: { tableArn, encryptionKey } }: OutboxConsumer, grantee: IGrantable): void => {
    grantActions(grantee, ACTIONS.verifyLedger, tableArn, `${tableArn}/index/${LEDGER_TABLE.index?.name}`)
    if (encryptionKey !== outboxTable.encryptionKey) encryptionKey?.grant(grantee, ...ACTIONS.receiveKey)
  }

  const managedPolicy = (consumer: OutboxConsumer, isApart: boolean, added: readonly PolicyStatement[]) => {
    const stack = Stack.of(isApart ? consumer : verifier)
    const earlier = newest.get(stack)
    if (earlier && policyLength(earlier, [...statementsOf(earlier.document), ...added]) <= MANAGED_CHARACTERS)
      return earlier

    // Do not make the policy a child construct of the verifier's Lambda function. The verifier's schedule depends on
    // that function and all its children, so it would also wait for the consumer's ledger table to be deployed.
    const scope = isApart ? consumer : (verifier.node.scope ?? stack)
    const id = isApart ? suffix : consumer.node.addr.slice(-8)
    const policy = new ManagedPolicy(scope, `VerifierLedgers${id}`, { roles: [role] })
    newest.set(stack, policy)
    return policy
  }

  const add = (consumer: OutboxConsumer): void => {
    const isApart = usesStackOf(consumer, verifier)
    // Set an explicit policy name. The CDK's default is unique only within one stack, but several stacks attach
    // policies to this role.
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
    // Skip consumers in another account or Region. The verifier function discovers consumers through the SSM parameters
    // of its own account and Region, so it would never find them.
    const open = consumers.filter((one) => !granted.has(one) && !isCrossEnvironment(one.queue, Stack.of(verifier)))

    // IAM limits both the size of a role's inline policies and the number of its managed policies. So give the inline
    // space to consumers in other stacks first: each such stack would need its own managed policy, but the consumers in
    // the verifier's stack can share one.
    const rank = (one: OutboxConsumer): number => (usesStackOf(one, verifier) ? 0 : 1)
    for (const consumer of open.toSorted((a, b) => rank(a) - rank(b))) {
      granted.add(consumer)
      add(consumer)
    }
  }
}
