import { Resource, Stack, Token } from 'aws-cdk-lib'
import type { ITable } from 'aws-cdk-lib/aws-dynamodb'
import type { IQueue } from 'aws-cdk-lib/aws-sqs'
import type { Construct } from 'constructs'
import type { ConsumerOutline } from '../../src/deployment/declaration.ts'
import type { RouteSetting } from '../../src/deployment/settings.ts'
import { sharedWeakMap } from '../shared-state.ts'
import { topLevelStack } from '../stacks.ts'
import { warn } from './declared-consumer.ts'

/*
 * Which consumers of a CDK app are namesakes, so that a handler can move between them and keep its history?
 *
 * Both must be *declared* with the same name: they have the prop `consumer`, and so an `outline` of their code. They
 * must also have one ledger, and the first rule that applies decides that:
 *
 *   1. They have the same table construct.                                    yes
 *   2. They are in different environments of the app, such as dev and prod.   no
 *   3. Their tables have an ARN or a name in common.                          yes
 *   4. The app creates both tables, or the names of both are known.           no
 *   5. Otherwise one is imported, and only a deployment could tell.           yes, on trust
 *
 * Call these functions at synthesis, when all consumers and routes exist. `all` is every consumer of the app.
 */

export type Consumer = Construct & {
  readonly queue: IQueue
  readonly mapping: Construct
  readonly ledgerTable: ITable
  readonly environment: Readonly<Record<string, string>>
  readonly consumerName: string | undefined
  readonly outline: ConsumerOutline | undefined
}

/** Stands for one outbox. Returns its routes that send directly to a consumer's queue, and not through a topic or bus. */
type RoutesTo = (consumer: Consumer) => readonly RouteSetting[]

/** The outboxes of each CDK app. */
const outboxes = sharedWeakMap<Construct, readonly RoutesTo[]>('outboxes')

export function registerOutbox({ node: { root } }: Construct, routesTo: RoutesTo): void {
  outboxes.set(root, [...(outboxes.get(root) ?? []), routesTo])
}

/** Returns the consumer and its namesakes. The one that has created the ledger is the oldest, and comes first. */
export function withNamesakes<One extends Consumer>(consumer: One, all: readonly One[]): readonly One[] {
  const namesakes = all.filter((one) => one === consumer || areNamesakes(one, consumer))
  return [...namesakes.filter(hasCreatedLedger), ...namesakes.filter((one) => !hasCreatedLedger(one))]
}

export function hasCreatedLedger(consumer: Consumer): boolean {
  return consumer.ledgerTable.node.scope === consumer
}

function areNamesakes(one: Consumer, other: Consumer): boolean {
  if (one.outline === undefined || one.outline.name !== other.outline?.name) return false
  if (one.ledgerTable === other.ledgerTable) return true
  return shareEnvironment(one, other) && mayBeOneTable(one.ledgerTable, other.ledgerTable)
}

/** Rule 2. Each environment has its own outbox. If a consumer has no direct route, its stack has to decide. */
function shareEnvironment(one: Consumer, other: Consumer): boolean {
  if (outboxesOf(one).length > 0 && outboxesOf(other).length > 0) return shareOutbox(one, other)
  return topLevelStack(Stack.of(one)) === topLevelStack(Stack.of(other))
}

/** Rules 3 to 5. */
function mayBeOneTable(one: ITable, other: ITable): boolean {
  if (namesOfTable(one).some((name) => namesOfTable(other).includes(name))) return true
  if (Resource.isOwnedResource(one) && Resource.isOwnedResource(other)) return false
  if (hasKnownName(one) && hasKnownName(other)) return false
  return true
}

/**
 * Returns the values that can identify a table: its ARN, the CDK token for its name, and its explicit name, if it has
 * one. Two constructs that share one of these values refer to the same table, for example if one imports it.
 */
export function namesOfTable(table: ITable): readonly string[] {
  return [table.tableArn, ...tableNamesOf(table)]
}

/** A generated name is not known before the deployment. */
function hasKnownName(table: ITable): boolean {
  return tableNamesOf(table).some((name) => !Token.isUnresolved(name))
}

/** If the app creates a table, `tableName` is always a token. An explicit name is then only in its L1 resource. */
function tableNamesOf(table: ITable): readonly string[] {
  const explicit: unknown = Stack.of(table).resolve(Object(table.node.defaultChild).tableName)
  return typeof explicit === 'string' ? [table.tableName, explicit] : [table.tableName]
}

/** Whether one outbox sends directly to the queues of both consumers. */
export function shareOutbox(one: Consumer, other: Consumer): boolean {
  return outboxesOf(one).some((outbox) => outboxesOf(other).includes(outbox))
}

/** The routes of all outboxes that send directly to the consumer's queue. */
export function directRoutesTo(consumer: Consumer): readonly RouteSetting[] {
  return outboxesOf(consumer).flatMap((routesTo) => routesTo(consumer))
}

function outboxesOf(consumer: Consumer): readonly RoutesTo[] {
  return (outboxes.get(consumer.node.root) ?? []).filter((routesTo) => routesTo(consumer).length > 0)
}

/**
 * The name under which the CLI lists a consumer. That is normally the name from its code. But if one outbox sends
 * directly to several namesakes, only the first of them has that name. Each later one is listed under its construct id,
 * or under its construct path if that id would be ambiguous too.
 *
 * Namesakes that share no outbox all keep the name from their code, because users' scripts may depend on it.
 */
export function listedName(consumer: Consumer, all: readonly Consumer[]): string {
  const { id, path } = consumer.node
  const [first, ...later] = withNamesakes(consumer, all).filter((one) => one === consumer || shareOutbox(one, consumer))
  if (first === consumer) return consumer.consumerName ?? id

  const isIdShared = later.some((other) => other !== consumer && other.node.id === id)
  const isIdAName = all.some(({ consumerName }) => consumerName === id)
  return isIdShared || isIdAName ? path.replaceAll('/', '-') : id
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
    if (second === undefined) return []
    const areAllNamesakes = same.every((one) => withNamesakes(one, same).length === same.length)
    if (areAllNamesakes) return []

    const problem = `${same.map(({ node }) => node.path).join(' and ')} have the same name, "${name}"`
    const cure = `the new consumer the deployed one's \`ledgerTable\`, as in "Move a handler to another consumer" in docs/guides/changes.md. If they are unrelated, rename the one that is not deployed yet.`
    if (same.every(isDeclared))
      return [
        `${problem}, but different ledgers. A handler in both would run each event twice. To move handlers, give ${cure}`,
      ]

    const message = `${problem}. The commands could not tell them apart. To move handlers, give both the prop \`consumer\`, and ${cure}`
    if (same.some(isDeclared)) return [message]
    if (same.some(({ consumerName }) => consumerName !== undefined)) warn(second, 'same-name', message)
    return []
  })
}

const isDeclared = ({ outline }: Consumer): boolean => outline !== undefined
