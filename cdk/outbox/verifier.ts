import { Aspects, Duration, Names, RemovalPolicy, Stack } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import { Grant, Policy } from 'aws-cdk-lib/aws-iam'
import type { IKey } from 'aws-cdk-lib/aws-kms'
import type { Function as LambdaFunction } from 'aws-cdk-lib/aws-lambda'
import type { Schedule } from 'aws-cdk-lib/aws-scheduler'
import type { Construct, IConstruct } from 'constructs'
import { VERIFIER } from '../../src/deployment/deployed-settings.ts'
import { VARIABLES } from '../../src/deployment/settings.ts'
import { VERIFIER_PK } from '../../src/table/definition.ts'
import type { OutboxConsumer } from '../consumer/outbox-consumer.ts'
import { isElsewhere } from '../destinations/routes.ts'
import { ACTIONS, grantOnTable } from '../grants.ts'
import { grantParameters } from '../operator-grants.ts'
import { usesStackOf } from '../stacks.ts'
import { createBundledFunction, type FunctionOptions } from './bundled-function.ts'
import { createSchedule } from './schedule.ts'

type VerifierProps = FunctionOptions & {
  readonly table: ITable
  readonly encryptionKey?: IKey
  readonly removalPolicy?: RemovalPolicy
}

export type Verifier = { readonly handler: LambdaFunction; readonly schedule: Schedule }

const DESCRIPTION = 'Checks that each event of an outbox has reached its handlers'

/**
 * Creates the function of `verify: true`, and its schedule. It may read the outbox table and the ledgers of `consumers`,
 * which is called at synthesis. It may write only its own item.
 */
export function createVerifier(
  outbox: Construct,
  { table, entry: _, ...props }: VerifierProps,
  consumers: () => readonly OutboxConsumer[],
): Verifier {
  const handler = createBundledFunction(outbox, 'Verifier', {
    code: 'verifier',
    description: DESCRIPTION,
    timeout: Duration.seconds(VERIFIER.timeoutSeconds),
    memoryMb: VERIFIER.memoryMb,
    environment: { [VARIABLES.outboxTable]: table.tableName },
    reservedConcurrentExecutions: undefined,
    removalPolicy: props.removalPolicy ?? RemovalPolicy.RETAIN,
    encryptionKey: props.encryptionKey,
    options: props,
  })
  // A failed run is not repeated, because the next one goes on where it has stopped.
  handler.configureAsyncInvoke({ retryAttempts: 0, maxEventAge: Duration.minutes(1) })
  grantParameters(outbox, handler)
  grantOnTable(table, handler, { actions: ACTIONS.verify, key: ACTIONS.writeKey })
  Grant.addToPrincipal({
    grantee: handler,
    actions: [...ACTIONS.storeResult],
    resourceArns: [table.tableArn],
    conditions: { 'ForAllValues:StringEquals': { 'dynamodb:LeadingKeys': [VERIFIER_PK] } },
  })
  const granted = new Set<OutboxConsumer>()
  Aspects.of(outbox).add({
    visit: (node: IConstruct): void => {
      for (const consumer of node === outbox ? consumers() : []) {
        if (!granted.has(consumer)) grantLedger(consumer, handler)
        granted.add(consumer)
      }
    },
  })
  const schedule = createSchedule(outbox, 'VerifierSchedule', {
    target: handler,
    minutes: VERIFIER.everyMinutes,
    description: DESCRIPTION,
    roleDescription: `Starts the verifier of an outbox every ${VERIFIER.everyMinutes} minutes`,
  })
  return { handler, schedule }
}

/** If the consumer's stack uses the outbox, it adds the permission itself. Two stacks cannot refer to each other. */
function grantLedger(consumer: OutboxConsumer, verifier: LambdaFunction): void {
  // SSM does not list such a consumer here.
  if (isElsewhere(consumer.queue, Stack.of(verifier))) return
  if (!usesStackOf(consumer, verifier)) {
    consumer.grantVerify(verifier)
    return
  }
  // The default name is unique only within one stack, but the role gets policies from several.
  const policyName = Names.uniqueResourceName(consumer, { maxLength: 100 }) + verifier.node.addr.slice(-8)
  const policy = new Policy(consumer, `Verifier${verifier.node.addr.slice(-8)}`, { policyName })
  consumer.grantVerify(policy)
  verifier.role?.attachInlinePolicy(policy)
}
