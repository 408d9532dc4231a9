import { CfnDeletionPolicy, CfnResource, Resource, Stack, Token } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { CfnEventSourceMapping } from 'aws-cdk-lib/aws-lambda'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import type { ConsumerOutline } from '../../src/deployment/declaration.ts'
import { type RouteSetting, VARIABLES } from '../../src/deployment/settings.ts'
import { topLevelStack } from '../stacks.ts'
import { warn } from './declared-consumer.ts'

/*
 * Namesakes are declared consumers with one name and one ledger. A handler can move between them, and keeps its
 * history. Call these functions at synthesis, when all consumers and routes exist.
 */

export type Consumer = Construct & {
  readonly queue: IQueue
  readonly mapping: Construct
  readonly ledgerTable: ITable
  readonly environment: Readonly<Record<string, string>>
  readonly consumerName: string | undefined
  readonly outline: ConsumerOutline | undefined
}

type RoutesTo = (consumer: Consumer) => readonly RouteSetting[]

/** For each CDK app, a function per outbox that returns its routes to a consumer. */
const outboxes = new WeakMap<Construct, readonly RoutesTo[]>()

export function registerOutbox({ node: { root } }: Construct, routesTo: RoutesTo): void {
  outboxes.set(root, [...(outboxes.get(root) ?? []), routesTo])
}

function sendersOf(consumer: Consumer): readonly RoutesTo[] {
  return (outboxes.get(consumer.node.root) ?? []).filter((routesTo) => routesTo(consumer).length > 0)
}

/** Whether one outbox sends directly to the queues of both consumers. */
function shareOutbox(one: Consumer, other: Consumer): boolean {
  return sendersOf(one).some((sender) => sendersOf(other).includes(sender))
}

/**
 * Returns the values that can identify a table: its ARN, the CDK token for its name, and its explicit name, if it has
 * one. Two constructs that share one of these values refer to the same table, for example if one imports it.
 */
export function namesOfTable(table: ITable): readonly string[] {
  const fixed: unknown = Stack.of(table).resolve(Object(table.node.defaultChild).tableName)
  return [table.tableArn, table.tableName, ...(typeof fixed === 'string' ? [fixed] : [])]
}

/** A generated name is not known before the deployment, so an imported table is trusted unless the names differ. */
function mayBeOneTable(one: ITable, other: ITable): boolean {
  if (namesOfTable(one).some((name) => namesOfTable(other).includes(name))) return true
  const hasKnownName = (table: ITable): boolean =>
    namesOfTable(table)
      .slice(1)
      .some((name) => !Token.isUnresolved(name))
  return ![one, other].every(Resource.isOwnedResource) && ![one, other].every(hasKnownName)
}

function areNamesakes(one: Consumer, other: Consumer): boolean {
  if (one.outline === undefined || one.outline.name !== other.outline?.name) return false
  if (one.ledgerTable === other.ledgerTable) return true

  // One app can deploy the same consumer in several environments. Those have outboxes or stacks of their own.
  const areRouted = [one, other].every((consumer) => sendersOf(consumer).length > 0)
  const isOneStack = topLevelStack(Stack.of(one)) === topLevelStack(Stack.of(other))
  const isOneSystem = areRouted ? shareOutbox(one, other) : isOneStack
  return isOneSystem && mayBeOneTable(one.ledgerTable, other.ledgerTable)
}

/** Returns the consumer and its namesakes. The one that has created the ledger is the oldest, and comes first. */
export function withNamesakes<One extends Consumer>(consumer: One, all: readonly One[]): readonly One[] {
  const hasLedger = (one: One): number => Number(one.ledgerTable.node.scope === one)
  return all
    .filter((one) => one === consumer || areNamesakes(one, consumer))
    .sort((a, b) => hasLedger(b) - hasLedger(a))
}

/**
 * The name under which the CLI lists a consumer. If an outbox sends directly to several namesakes, only the first has
 * the name from its code. All others keep that name, because 0.7.0 could deploy them, and scripts may depend on it.
 */
export function listedName(consumer: Consumer, all: readonly Consumer[]): string {
  const { id, path } = consumer.node
  const same = withNamesakes(consumer, all).filter((one) => one === consumer || shareOutbox(one, consumer))
  if (same[0] === consumer) return consumer.consumerName ?? id
  const isTaken = same.some((one) => one !== consumer && one.node.id === id && one !== same[0])
  return isTaken || all.some(({ consumerName }) => consumerName === id) ? path.replaceAll('/', '-') : id
}

/**
 * Checks the consumers of one outbox that have the same name, and are not namesakes. The result depends on where the
 * name comes from:
 * - the `consumer` prop of either construct: returns a validation error
 * - otherwise, a `consumerName` prop: adds a warning
 * - only the construct ids: accepts the duplicate
 */
export function findSameNames(consumers: readonly Consumer[]): string[] {
  const byName = Map.groupBy(consumers, ({ consumerName, node }) => consumerName ?? node.id)
  return [...byName].flatMap(([name, same]) => {
    const [, second] = same
    if (second === undefined || same.every((one) => withNamesakes(one, same).length === same.length)) return []

    const problem = `${same.map(({ node }) => node.path).join(' and ')} have the same name, "${name}"`
    const cure = `the new consumer the deployed one's \`ledgerTable\`, as in "Move a handler to another consumer" in docs/guides/changes.md. If they are unrelated, rename the one that is not deployed yet.`
    if (same.every(({ outline }) => outline !== undefined))
      return [
        `${problem}, but different ledgers. A handler in both would run each event twice. To move handlers, give ${cure}`,
      ]

    const message = `${problem}. The commands could not tell them apart. To move handlers, give both the prop \`consumer\`, and ${cure}`
    if (same.some(({ outline }) => outline !== undefined)) return [message]
    if (same.some(({ consumerName }) => consumerName !== undefined)) warn(second, 'same-name', message)
    return []
  })
}

/**
 * While a handler is in two namesakes, warns of each setting of the newer one that would spoil the move. A consumer can
 * also read a topic or a second outbox through a permanent twin. That counts as a move only while its mapping is disabled.
 */
export function checkMove(consumer: Consumer, all: readonly Consumer[]): void {
  const same = withNamesakes(consumer, all)
  const own = subscriptionsOf(consumer)
  const isDisabled = (consumer.mapping.node.defaultChild as CfnEventSourceMapping).enabled === false

  for (const old of same.slice(0, same.indexOf(consumer))) {
    if (!isDisabled && !shareOutbox(old, consumer)) continue
    if (!subscriptionsOf(old).some((one) => own.includes(one))) continue

    const differing = Object.entries(SETTINGS).filter(([, isKept]) => !isKept(old, consumer))
    if (differing.length > 0)
      warn(
        consumer,
        'move-settings',
        `This consumer shares handlers with ${old.node.path}, but differs in ${differing.map(([name]) => name).join(', ')}. Give it the old one's settings, unless you mean to change them.`,
      )

    const table = old.ledgerTable.node.defaultChild
    const isDeleted = CfnResource.isCfnResource(table) && table.cfnOptions.deletionPolicy === CfnDeletionPolicy.DELETE
    if (isDeleted && old.ledgerTable.node.scope === old && subscriptionsOf(old).every((one) => own.includes(one)))
      warn(
        consumer,
        'move-ledger',
        `This consumer takes over all handlers of ${old.node.path}, whose ledger is deleted with it. Deploy that one with \`removalPolicy: RemovalPolicy.RETAIN\` before you remove it.`,
      )
  }
}

function subscriptionsOf({ outline }: Consumer): readonly string[] {
  return outline?.handlers.flatMap(({ name, types }) => types.map((type) => `${name} ${type}`)) ?? []
}

/** For each setting, whether the handlers find it unchanged in their new consumer. */
const SETTINGS: Readonly<Record<string, (old: Consumer, next: Consumer) => boolean>> = {
  '`source`': (old, next) => !shareOutbox(old, next) || sourcesOf(old) === sourcesOf(next),
  '`fifo`': (old, next) => old.queue.fifo === next.queue.fifo,
  '`ledgerRetention`': (old, next) => keepDaysOf(old) === keepDaysOf(next),
  "the ledger's `encryptionKey`": (old, next) => !old.ledgerTable.encryptionKey || !!next.ledgerTable.encryptionKey,
}

const keepDaysOf = ({ environment }: Consumer): string => environment[VARIABLES.ledgerKeepDays] ?? '30'

function sourcesOf(consumer: Consumer): string {
  const routes = sendersOf(consumer).flatMap((routesTo) => routesTo(consumer))
  return JSON.stringify([...new Set(routes.flatMap(({ source = '' }) => source))].sort())
}
