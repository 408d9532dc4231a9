import { Names, Stack, Stage } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import { type IRole, ManagedPolicy, Policy } from 'aws-cdk-lib/aws-iam'
import type { Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import type { Construct } from 'constructs'
import { LEDGER_TABLE } from '../../src/table/definition.ts'
import type { OutboxConsumer } from '../consumer/outbox-consumer.ts'
import { noteLedgerGrant } from '../consumer/verifier-stacks.ts'
import { dependsOn } from '../dependencies.ts'
import { ACTIONS, grantActions } from '../grants.ts'
import { INLINE_LIMITS, MANAGED_CHARACTERS, MAX_MANAGED } from '../operator-policies.ts'
import { policyLength, policyUse, statementsOf } from '../role-policies.ts'
import { usesStackOf } from '../stacks.ts'

/*
 * The verifier must read every consumer's ledger table. Which policy of its role gets each grant? Two things decide:
 *
 * - IAM limits the total size of a role's inline policies. Grants that no longer fit go into managed policies.
 * - A consumer is *dependent* if its stack depends on the verifier's. Its grant must then be in its own stack, because
 *   a reference to its table from the verifier's stack would be a circular dependency.
 *   A consumer that `addConsumer` has put into another stack is dependent too, unless the verifier's stack depends on it.
 *
 *   consumer     the grant fits inline                  it does not fit
 *   dependent    a new inline policy in its own stack   a managed policy in its own stack
 *   any other    the role's default policy              a managed policy in the verifier's stack
 */

/**
 * How many characters of the verifier role's inline policy quota to leave unused. A deployment can briefly need more
 * than its end state: one stack may add an inline policy to the role before another stack has removed its old one.
 */
const SPARE_CHARACTERS = 600

type Grants = {
  readonly verifier: LambdaFunction
  readonly role: IRole
  readonly outboxTable: ITable
  /** The consumers that already have their grant. */
  readonly granted: Set<OutboxConsumer>
  /** The managed policy that each stack is currently filling. */
  readonly newestPolicies: Map<Stack, ManagedPolicy>
}

/** Returns a function that lets the verifier read the consumers' ledger tables. It can be called again with more. */
export function createLedgerGrants(
  verifier: LambdaFunction,
  outboxTable: ITable,
): (consumers: readonly OutboxConsumer[]) => void {
  const role = verifier.role as IRole
  const grants: Grants = { verifier, role, outboxTable, granted: new Set(), newestPolicies: new Map() }
  return (consumers) => grantAll(grants, consumers)
}

function grantAll(grants: Grants, consumers: readonly OutboxConsumer[]): void {
  const { verifier, granted } = grants
  const open = consumers.filter((one) => !granted.has(one) && canRefer(verifier, one))

  // IAM also limits the number of a role's managed policies. So dependent consumers get the inline space first: each
  // of their stacks would need its own managed policy, but the other consumers can share one.
  const dependent = open.filter((one) => usesStackOf(one, verifier))
  const others = open.filter((one) => !dependent.includes(one))

  for (const consumer of [...dependent, ...others]) {
    granted.add(consumer)
    noteLedgerGrant(consumer, verifier)
    if (isDependent(consumer, verifier)) grantInConsumerStack(grants, consumer)
    else grantInVerifierStack(grants, consumer)
  }
}

/** A grant needs a reference between the two stacks, which the CDK allows only within one stage, account and Region. */
function canRefer(verifier: LambdaFunction, consumer: OutboxConsumer): boolean {
  return Stage.of(verifier) === Stage.of(consumer) && Stack.of(verifier).environment === Stack.of(consumer).environment
}

/** Ask anew for each grant, because an earlier one, also of another verifier, can have tied the two stacks together. */
function isDependent(consumer: OutboxConsumer, verifier: LambdaFunction): boolean {
  if (Stack.of(consumer) === Stack.of(verifier)) return false
  if (usesStackOf(consumer, verifier)) return !dependsOn(verifier, consumer) || dependsOn(consumer, verifier)
  return dependsOn(consumer, verifier) && !dependsOn(verifier, consumer)
}

function grantInConsumerStack(grants: Grants, consumer: OutboxConsumer): void {
  const { verifier, role, outboxTable } = grants
  const { tableArn, encryptionKey } = consumer.ledgerTable
  const draft = createDraft(consumer, verifier)
  // One statement covers both the table and its index, to save space.
  grantActions(draft, ACTIONS.verifyLedger, tableArn, `${tableArn}/index/${LEDGER_TABLE.index?.name}`)
  if (encryptionKey !== outboxTable.encryptionKey) encryptionKey?.grant(draft, ...ACTIONS.receiveKey)

  if (fitsInline(draft, role)) {
    role.attachInlinePolicy(draft)
  } else {
    consumer.node.tryRemoveChild(draft.node.id)
    addToManagedPolicy(grants, draft, { scope: consumer, idSuffix: suffixOf(verifier) })
  }
}

function grantInVerifierStack(grants: Grants, consumer: OutboxConsumer): void {
  const { verifier, role } = grants
  const draft = createDraft(consumer, verifier)
  consumer.grantVerify(draft)
  const fits = fitsInline(draft, role)
  consumer.node.tryRemoveChild(draft.node.id)

  if (fits) {
    consumer.grantVerify(verifier)
  } else {
    // Do not make the policy a child construct of the verifier's Lambda function. The verifier's schedule depends on
    // that function and all its children, so it would also wait for the consumer's ledger table to be deployed.
    const scope = verifier.node.scope ?? Stack.of(verifier)
    addToManagedPolicy(grants, draft, { scope, idSuffix: suffixOf(consumer) })
  }
}

/**
 * Creates a policy that is not attached to the role. The CDK builds a grant's statements only while it adds them to a
 * policy, so each grant is first made to such a draft, where it can be measured.
 */
function createDraft(consumer: OutboxConsumer, verifier: LambdaFunction): Policy {
  const suffix = suffixOf(verifier)
  // The CDK's default policy name is unique only within one stack, but several stacks attach policies to this role.
  const policyName = Names.uniqueResourceName(consumer, { maxLength: 100 }) + suffix
  const draft = new Policy(consumer, `Verifier${suffix}`, { policyName })
  // A grant can also change a key's policy, which cannot name a draft. Let it name the verifier's role.
  Object.defineProperty(draft.grantPrincipal, 'policyFragment', { value: verifier.grantPrincipal.policyFragment })
  return draft
}

function fitsInline(draft: Policy, role: IRole): boolean {
  const { inline, managed } = policyUse(role)
  // If the role can take no more managed policies, the spare characters are needed too.
  const spare = managed < MAX_MANAGED ? SPARE_CHARACTERS : 0
  return policyLength(draft, statementsOf(draft.document)) <= INLINE_LIMITS.role - inline - spare
}

/** Copies the draft's statements to the newest managed policy in the stack of `scope`, or to a new one if that is full. */
function addToManagedPolicy(
  { role, newestPolicies }: Grants,
  draft: Policy,
  { scope, idSuffix }: { readonly scope: Construct; readonly idSuffix: string },
): void {
  const stack = Stack.of(scope)
  const statements = statementsOf(draft.document)
  const newest = newestPolicies.get(stack)
  const hasRoom =
    newest && policyLength(newest, [...statementsOf(newest.document), ...statements]) <= MANAGED_CHARACTERS

  const policy = hasRoom ? newest : new ManagedPolicy(scope, `VerifierLedgers${idSuffix}`, { roles: [role] })
  newestPolicies.set(stack, policy)
  policy.addStatements(...statements)
}

/** Keeps ids unique, because a consumer can have several verifiers, and a verifier several managed policies. */
function suffixOf({ node }: Construct): string {
  return node.addr.slice(-8)
}
